package operate

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/terminal"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

func atCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	request := &v1.HaltRequest{}
	cmd := &cobra.Command{
		Use:   "at VM STAGE [flags] -- COMMAND [ARGUMENT…]",
		Short: "Run a command when a VM reaches a stage, to test a failover",
		Long: `Waits until a VM reaches a stage on this member, suspends the member at that point, runs the
command, and resumes the member. A command that cuts the host's power or a link therefore takes
effect at exactly that moment. The member stays suspended for at most 30 seconds.

Stages (see scenarios/README.md):` + stages(),
		Example: "  holdfast at db captured -- ipmitool -H bmc-a chassis power off",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 2 || len(args) < 3 {
				return errors.New("at needs a VM, a stage, and a command after --: holdfast at db captured -- COMMAND")
			}
			return nil
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) (words []string, _ cobra.ShellCompDirective) {
			if len(args) == 1 {
				for _, stage := range api.Stages() {
					words = append(words, string(stage))
				}
			}
			return words, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			request.Vm, request.Stage = args[0], args[1]
			return a.at(cmd.Context(), request, args[2:])
		},
	}
	a.flags(cmd)
	cmd.Flags().Lookup("json").Hidden = true // the command prints what it likes
	cmd.Flags().Uint32Var(&request.Nth, "nth", 1, "wait until the VM reaches the stage for the nth time")
	return cmd
}

// stages lists those that there are, some in a line.
func stages() string {
	var text strings.Builder
	for i, stage := range api.Stages() {
		if i%5 == 0 {
			text.WriteString("\n ")
		}
		text.WriteString(" " + string(stage))
	}
	return text.String()
}

// goOnTime is how long the member may take to hear that it may go on.
const goOnTime = 5 * time.Second

func (a *asking) at(ctx context.Context, request *v1.HaltRequest, command []string) error {
	program, err := exec.LookPath(command[0]) // not only when it is too late
	if err != nil {
		return err
	}
	if _, err := a.client().Halt(ctx, connect.NewRequest(request)); err != nil {
		if ctx.Err() != nil { // the member may have got there in the same moment
			_ = a.goOn(ctx)
		}
		return a.failed(ctx, err)
	}
	c := exec.CommandContext(ctx, program, command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = a.In, terminal.Raw(a.Out), terminal.Raw(a.Err)
	err = c.Run()
	if e := a.goOn(ctx); e != nil && err == nil {
		return e
	}
	var ended *exec.ExitError
	if errors.As(err, &ended) && ended.ExitCode() > 0 {
		return &Exit{Code: ended.ExitCode()}
	}
	return err
}

// goOn lets the member go on, also after an interruption.
func (a *asking) goOn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goOnTime)
	defer cancel()
	if _, err := a.client().GoOn(ctx, connect.NewRequest(&v1.GoOnRequest{})); err != nil {
		return a.failed(ctx, err)
	}
	return nil
}
