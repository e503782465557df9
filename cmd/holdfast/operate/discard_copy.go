package operate

import (
	"errors"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func discardCopyCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	confirm, on := "", ""
	cmd := &cobra.Command{
		Use: "discard-copy VM --on HOST", Short: "Give up the copy that was kept after a split brain",
		Long: `If a VM ran on both sides of a split brain, each copy has writes that the other lacks. The pool goes on from one, and
keeps the other unchanged; status names its host. This order has that copy overwritten, so what only it has is lost.
To go on from it instead, stop the VM and use force-start. Confirm by typing the VM's name; scripts give --confirm VM.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if on == "" {
				return errors.New("say which copy to discard: --on HOST")
			}
			r := &v1.DoRequest{Order: &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: args[0], On: on}}}
			if err := o.revision(cmd.Context(), r, args[0]); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, args[0], confirm, nil)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the name of the VM once more, for scripts")
	cmd.Flags().StringVar(&on, "on", "", "the host whose copy is discarded")
	return cmd
}
