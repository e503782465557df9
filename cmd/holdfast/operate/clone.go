package operate

import (
	"errors"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

func cloneCommand(t Terminal) *cobra.Command {
	o, clone := submission{asking: asking{Terminal: t}}, &v1.CloneVM{As: &v1.NewVM{}}
	cmd := &cobra.Command{
		Use: "clone VM NEW", Short: "Create a VM from another one, or from a snapshot",
		Long: `Creates the VM NEW from the disks and the configuration of VM, and starts it. It gets a new UUID and new MAC addresses,
but keeps the IP addresses that are set inside the guest. Its NICs are therefore disconnected, unless you give --connected.`,
		Example: "  holdfast clone db db-test --snapshot before-patch",
		Args:    names(2, "a VM and a name for the new one"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			clone.Vm, clone.As.Name, clone.Snapshot = args[0], args[1], snapshotName(clone.Snapshot)
			if cmd.Flags().Changed("snapshot") && clone.Snapshot == "" {
				return errors.New("--snapshot takes the name of a snapshot; omit it to clone the present disks")
			}
			if clone.As.Level, err = api.ParseLevel(clone.As.Level); err != nil {
				return err
			}
			clone.As.Disconnected = !clone.As.Connected // a host of an earlier release has the other default
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_CloneVm{CloneVm: clone}})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&clone.Snapshot, "snapshot", "", "the snapshot to clone (default: the present disks)")
	cmd.Flags().StringVar(&clone.As.Level, "level", "none", "the protection level of the new VM")
	cmd.Flags().StringVar(&clone.As.Second, "second", "", "the host for its second copy (default: the pool chooses)")
	cmd.Flags().BoolVar(&clone.As.Connected, "connected", false, "connect its NICs to the networks of the original")
	cmd.Flags().Bool("disconnected", false, "connect its NICs to no network (default)")
	cmd.MarkFlagsMutuallyExclusive("connected", "disconnected")
	return cmd
}
