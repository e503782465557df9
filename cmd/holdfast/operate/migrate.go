package operate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func migrateCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	to := ""
	cmd := &cobra.Command{
		Use: "migrate VM", Short: "Move a VM to its other host",
		Long: `Moves a VM to its other host, and waits until it runs there. At level ft it keeps running. At the other levels
it is stopped without a shutdown, as by a power cut, and booted there.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.migrate(cmd.Context(), args[0], to)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "the target host; nothing happens if the VM already runs there (default: its other host)")
	return cmd
}

// migrate moves a VM, and waits until its guest runs. The pool answers when it has decided, and the boot may still fail.
func (o *ordering) migrate(ctx context.Context, vm, to string) error {
	status, err := o.status(ctx)
	if err != nil {
		return err
	}
	before := find(status, vm)
	if to == "" && o.whenReady { // whoever else moves it meanwhile, the repeated order does not move it back
		to = before.OtherCopy
	}
	request := &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: vm, To: to}}}
	if to == before.RunsOn {
		return o.order(ctx, request, nil)
	}
	returned := false
	o.vm = vm
	err = o.order(ctx, request, func(s *v1.StatusResponse) (bool, string) {
		v := find(s, vm)
		if runs, _ := running(vm)(s); !runs || v.Revision == before.Revision {
			return false, vm + " is being started on its other host"
		}
		if returned = v.RunsOn == before.RunsOn; returned {
			return true, fmt.Sprintf("%s did not stay on its other host, and runs on %s again. See holdfast events.", vm, v.RunsOn)
		}
		return true, fmt.Sprintf("%s now runs on %s.", vm, v.RunsOn)
	})
	if err == nil && returned {
		return exit(exitUnfinished)
	}
	return err
}
