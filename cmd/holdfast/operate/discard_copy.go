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
		Use: "discard-copy VM --on HOST", Short: "Discard the copy that was kept after a split brain",
		Long: `If a VM ran on both sides of a split brain, each copy has writes that the other lacks. The pool continues from one
and keeps the other unchanged; status shows its host. This command overwrites the kept copy, so its writes are lost.
To use that copy instead, stop the VM and run force-start. Confirm by typing the VM's name, or with --confirm VM.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if on == "" {
				return errors.New("specify the copy to discard with --on HOST")
			}
			r := &v1.DoRequest{Order: &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: args[0], On: on}}}
			if err := o.revision(cmd.Context(), r, args[0]); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, args[0], confirm, nil)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().StringVar(&on, "on", "", "the host whose copy is discarded")
	return cmd
}
