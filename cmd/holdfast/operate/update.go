package operate

import (
	"context"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

const updateHelp = `Takes each member in turn through evacuation, update, reboot and resync, the witness first. It stops at the first one that
does not come back healthy. Members that are up to date are left alone. "holdfast host show" lists the pending updates.

The packages come from each member's apt sources. With --kit they come from a newer installation image, which also has
Holdfast itself. Upload that first, with "holdfast iso upload".

The members carry the update out themselves, so neither Ctrl-C nor the reboot of this machine stops it. --cancel does.
"holdfast status" shows how far it is. After it has stopped, repeat the command to continue.`

func updateCommand(t Terminal) *cobra.Command {
	o, update := submission{asking: asking{Terminal: t}}, &v1.Update{}
	cmd := &cobra.Command{
		Use: "update [MEMBER...]", Short: "Install updates and reboot the members in turn, while the VMs keep running", Long: updateHelp,
		Example: "  holdfast update --dry-run\n  holdfast update\n  holdfast update --kit holdfast-0.2.0.iso",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			update.Members = args
			r := &v1.DoRequest{Order: &v1.DoRequest_Update{Update: update}}
			if update.Kit != "" {
				if r.RootPassword, err = o.rootPassword(cmd.Context()); err != nil {
					return err
				}
			}
			return o.submit(cmd.Context(), r)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&update.Kit, "kit", "", "the `NAME` of an installation image among the pool's ISO images")
	cmd.Flags().StringVar(&update.Sha256, "sha256", "", "refuse the kit unless it has this `HASH`, which is in the file beside the image")
	cmd.Flags().BoolVar(&update.Cancel, "cancel", false, "end the update or reboot that is under way, or has stopped")
	return cmd
}

// rootPassword reads the one of the member that is asked. Over its socket, root needs none.
func (a *asking) rootPassword(ctx context.Context) (string, error) {
	if a.remote == nil {
		return "", nil
	}
	return a.readSecret(ctx, "Password of root on the member that is asked")
}
