package operate

import (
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
			if to == "" && o.whenReady { // whoever else moves it meanwhile, the repeated order does not move it back
				status, err := o.status(cmd.Context())
				if err != nil {
					return err
				}
				to = find(status, args[0]).OtherCopy
			}
			return o.order(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: args[0], To: to}}}, nil)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "the target host; nothing happens if the VM already runs there (default: its other host)")
	return cmd
}
