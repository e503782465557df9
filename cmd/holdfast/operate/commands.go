package operate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/terminal"
	"holdfast/reports/textfile"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/xlcfg"
)

func startCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "start VM", Short: "Start a VM",
		Long: "Starts a VM, and waits until it runs. Refuses if a disk was changed from dom0 while the VM was off: see keep-copy.",
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Start{Start: &v1.AboutVM{Vm: args[0]}}})
		},
	}
	o.flags(cmd)
	return cmd
}

func resumeCommand(t Terminal) *cobra.Command {
	o, r := submission{asking: asking{Terminal: t}}, &v1.DoRequest{}
	cmd := &cobra.Command{
		Use: "resume HOST", Short: "End a host's maintenance, or cancel its leave",
		Long: `Ends the maintenance of a host, or keeps a host that is leaving in the pool. VMs may run there again.

With --move-back, the VMs that ran there when its last maintenance began migrate back, one at a time. Those that cannot
migrate live are named, and stay. That also works if the maintenance has ended already, as after a reboot.`,
		Args: names(1, "the name of one HOST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Order = &v1.DoRequest_Resume{Resume: &v1.AboutMember{Member: args[0]}}
			return o.submit(cmd.Context(), r)
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&r.MoveBack, "move-back", false, "also move back the VMs that left the host for its maintenance")
	return cmd
}

func leaveCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var confirm string
	cmd := &cobra.Command{
		Use: "leave MEMBER", Short: "Remove a host or the witness from the pool",
		Long: `Moves a host's copies to other hosts, and then removes it from the pool. A witness is removed immediately.
VMs that run on the host move as with maintain. To cancel: holdfast resume HOST
At a shell's prompt on Linux, confirm by typing the member's name, or with --confirm MEMBER. In a script, the command does not ask.`,
		Args: names(1, "the name of one MEMBER"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: args[0]}}}
			scriptOnTerminal := o.terminalInput() != nil && !terminal.Typed()
			if scriptOnTerminal && confirm == "" {
				return o.submit(cmd.Context(), r)
			}
			return o.submitAfterAsking(cmd.Context(), r, args[0], confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the member's name, to confirm without a prompt")
	return cmd
}

func clearCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "clear", Short: "Return repaired components to service",
		Long: "Disks, hosts and VMs that fail too often are taken out of service. After a repair, this command resets all failure counts and returns them to service.\n" +
			"It also dismisses the to-dos about VMs that declare-dead has dropped, brought back or rolled back.",
		Args: names(0, "no name"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}})
		},
	}
	o.flags(cmd)
	return cmd
}

func protectCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var from, on, second, confirm string
	var boot, force, shared bool
	cmd := &cobra.Command{
		Use:   "protect VM restart|ha|ft|none",
		Short: "Protect a VM that runs on this host, or change its level",
		Long: `Adds a VM that runs on this host to the pool, or changes the level of a protected VM. The VM
keeps running. The command waits until the second copy is complete.

  restart   if its host fails, the VM boots on the other host; the console calls this auto-restart
  ha        like restart, but a failed disk or NIC does not interrupt the VM
  ft        if its host fails, the VM resumes from memory on the other host
  none      the VM stops with its host

With --on HOST, the VM is on that host, which reads its own file /etc/xen/VM.cfg. That works on
any member, and from another machine.

With --shared, the VM's disks are on storage that both hosts reach, and are not mirrored. Only
level restart is possible. The host that runs such a VM RESETS ITSELF when it loses quorum or its
daemon stops. Confirm that by typing the VM's name, or with --confirm VM.`,
		Args: names(2, "a VM and a level"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if args[1], err = api.ParseLevel(args[1]); err != nil {
				return err
			}
			if cmd.Flags().Changed("on") {
				if on == "" || from != "" || shared {
					return errors.New("--on takes the name of a host, which uses its own configuration file; for --from or --shared, run the command on that host")
				}
				guest := &v1.ProtectGuest{Vm: args[0], Level: args[1], On: on, Second: second, Boot: boot}
				return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_ProtectGuest{ProtectGuest: guest}, Force: force})
			}
			p := &v1.Protect{Vm: args[0], Level: args[1], Second: second, Boot: boot, ConfigIsDefault: from == ""}
			config, err := o.configuration(cmd, args[0], from)
			if err != nil {
				return err
			}
			if p.Config = config; shared {
				return o.protectShared(cmd.Context(), p, force, confirm)
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: p}, Force: force})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&from, "from", "", "the VM's configuration, xl.cfg(5), if it is not "+xlcfg.Folder+"/VM.cfg")
	cmd.Flags().StringVar(&on, "on", "", "the VM's host, if it is not this machine")
	cmd.Flags().StringVar(&second, "second", "", "the host for its second copy (default: the pool chooses)")
	cmd.Flags().BoolVar(&boot, "boot", false, "start the VM here first; it must not run anywhere else")
	cmd.Flags().BoolVar(&force, "force", false, "accept a disk that was out of date when forget released it, or a shared disk without an identifier")
	cmd.Flags().BoolVar(&shared, "shared", false, "the VM's disks are on storage that both hosts reach")
	cmd.Flags().StringVar(&confirm, "confirm", "", "with --shared: the VM's name, to confirm without a prompt")
	return cmd
}

// configuration reads how the guest is made. A VM that the pool has needs none.
func (o *submission) configuration(cmd *cobra.Command, vm, from string) (string, error) {
	if o.remote != nil && from == "" { // a file on this machine says nothing about the pool's guest
		return "", nil
	}
	file := from
	if file == "" {
		var ok bool
		if file, ok = xlcfg.File(xlcfg.Folder, vm); !ok {
			return "", fmt.Errorf("%s is not a VM name; use --from to specify a file", vm)
		}
	}
	text, err := textfile.ReadConfig(file)
	if err != nil && from == "" {
		return "", nil // perhaps the pool has the VM; else it says what is missing
	}
	if err != nil {
		return "", fmt.Errorf("the configuration of %s cannot be read: %s: %w", vm, file, err)
	}
	return text, nil
}

func forgetCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	confirm, force := "", false
	cmd := &cobra.Command{
		Use: "forget VM", Short: "Stop protecting a VM, and keep its disks",
		Long: `Removes a stopped VM from the pool, and keeps its disks. Refuses if the VM's original disk is out of date, and
says where the newest data is. Confirm by typing the VM's name, or with --confirm VM.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			r := &v1.DoRequest{Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: name}}, Force: force}
			err := o.revision(cmd.Context(), r, name)
			if err != nil {
				return err
			}
			if r.Expect != "" && !o.dryRun {
				if err := o.confirmForget(cmd.Context(), r, confirm); err != nil {
					return err
				}
			}
			return o.submit(cmd.Context(), r)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().BoolVar(&force, "force", false, "release the VM's original disk even if it is out of date")
	return cmd
}

// confirmForget asks even if the dry run is refused, because --when-ready may wait that out.
func (o *submission) confirmForget(ctx context.Context, r *v1.DoRequest, confirm string) error {
	name := r.GetForget().Vm
	r.DryRun = true
	preview, err := o.send(ctx, r)
	if err != nil {
		return o.failed(ctx, err)
	}
	meaning := name + " will no longer be protected. Its disks are kept.\n" + preview.Text
	r.Confirm, err = o.confirm(ctx, name, confirm, meaning)
	return err
}

// submitAfterAsking asks only a person for a confirmation. It is for commands that scripts have always run without one.
func (o *submission) submitAfterAsking(ctx context.Context, r *v1.DoRequest, name, confirm string) error {
	_, isFile := o.In.(*os.File)
	redirected := isFile && o.terminalInput() == nil // a prompt would take a script's input for the answer
	if !o.dryRun && (confirm != "" || o.Watched && !o.json && !redirected) {
		answer, err := o.preview(ctx, r, confirm == name)
		if err != nil {
			return err
		}
		if answer.State != v1.DoResponse_POSSIBLE {
			return o.finish(answer)
		}
		if _, err := o.confirm(ctx, name, confirm, answer.Text); err != nil {
			return err
		}
	}
	return o.submit(ctx, r)
}

// confirm makes certain that a command is meant: the name has to be typed, or given.
func (o *submission) confirm(ctx context.Context, name, given, meaning string) (string, error) {
	if given == "" && o.Watched && !o.json {
		fmt.Fprintf(o.Out, "%s\nType %s to confirm: ", meaning, name)
		var err error
		if given, err = o.readLine(ctx); err != nil {
			return "", o.exitUnchanged(exitInterrupted, "nothing was changed")
		}
	}
	switch given {
	case name:
		return name, nil
	case "":
		return "", &Exit{exitUsage, "confirm this command with --confirm " + name}
	}
	return "", &Exit{exitUsage, given + " is not " + name + "; nothing was changed"}
}

// readLine returns the answer to a prompt. It fails at Ctrl-C and Ctrl-D, and then ends the prompt's line.
func (o *submission) readLine(ctx context.Context) (string, error) {
	line, err := interruptible(ctx, func() (string, error) { return bufio.NewReader(o.In).ReadString('\n') })
	if err != nil {
		fmt.Fprintln(o.Out)
	}
	return strings.TrimSpace(line), err
}
