package operate

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

func growCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "grow VM [DISK SIZE]", Short: "Enlarge a VM's disks",
		Long: `Passes the new size of its disks to a VM, and enlarges the second copy. The VM keeps running. Extend the device
first, for example with lvextend, and run this command on the VM's host. If the copy on that host is a file that
Holdfast created, specify the disk and its new size instead.`,
		Example: "  holdfast grow db\n  holdfast grow db xvdb 200G",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 || len(args) == 3 {
				return nil
			}
			return fmt.Errorf("grow needs a VM, or a VM, a disk and its size: holdfast %s", cmd.Use)
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			g := &v1.Grow{Vm: args[0]}
			if len(args) > 1 {
				g.Disk = args[1]
				if g.Bytes, err = api.ParseSize(args[2]); err != nil {
					return fmt.Errorf("%q is not a valid size; %w", args[2], err)
				}
			}
			return o.order(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Grow{Grow: g}})
		},
	}
	o.flags(cmd)
	return cmd
}
