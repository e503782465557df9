package operate

import (
	"errors"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func keepCopyCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	confirm, on := "", ""
	cmd := &cobra.Command{
		Use: "keep-copy VM --on HOST", Short: "Choose the copy to keep after a disk was changed from dom0",
		Long: `A copy that was written to while its VM was off, for example with a backup, is not used until you choose. Name its
host to keep the change, or the other host to discard it. A stopped VM is started from that copy, and the other
copy is overwritten. Confirm by typing the VM's name, or with --confirm VM.`,
		Example: "  holdfast stop db\n  dd if=backup.img of=/dev/vg/db bs=4M conv=fsync\n  holdfast keep-copy db --on a",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if on == "" {
				return errors.New("specify the copy to keep with --on HOST")
			}
			r := &v1.DoRequest{Order: &v1.DoRequest_KeepCopy{KeepCopy: &v1.KeepCopy{Vm: args[0], On: on}}}
			if err := o.revision(cmd.Context(), r, args[0]); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, args[0], confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().StringVar(&on, "on", "", "the host whose copy is kept")
	return cmd
}
