package operate

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func migrateCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	to, live, shutdown := "", false, false
	cmd := &cobra.Command{
		Use: "migrate VM", Short: "Move a VM to its other host",
		Long: `Moves a VM to its other host, and waits until it runs there. Its memory is copied while it runs, so it only pauses
briefly, and keeps its connections and its level. If that fails, it keeps running where it is.
A guest that cannot migrate live is shut down and booted there. --dry-run says which it will be, and why.`,
		Example: "  holdfast migrate db --dry-run\n  holdfast migrate db --live",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.Migrate{Vm: args[0], To: to}
			switch {
			case live && shutdown:
				return errors.New("--live and --shutdown exclude each other")
			case live:
				r.Method = v1.Migration_LIVE
			case shutdown:
				r.Method = v1.Migration_SHUTDOWN
			}
			if to == "" && o.whenReady { // whoever else moves it meanwhile, the repeated command does not move it back
				status, err := o.status(cmd.Context())
				if err != nil {
					return err
				}
				r.To = find(status, r.Vm).OtherCopy
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: r}})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "the target host; nothing happens if the VM already runs there (default: its other host)")
	cmd.Flags().BoolVar(&live, "live", false, "refuse if the guest cannot migrate live")
	cmd.Flags().BoolVar(&shutdown, "shutdown", false, "shut the guest down and boot it there, even if it could migrate live")
	return cmd
}

// printMigration says why a VM cannot migrate live.
func (a *asking) printMigration(v *v1.VM) {
	if why := v.Migration.GetBlocked(); why != "" {
		fmt.Fprintf(a.Out, "\nIt cannot be moved, because %s.\n", why)
	}
	if why := v.Migration.GetReason(); why != "" {
		fmt.Fprintf(a.Out, "\nIt shuts down for a planned move, because %s.\n", why)
	}
}
