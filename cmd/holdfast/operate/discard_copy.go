package operate

import (
	"errors"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func discardCopyCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	confirm, on := "", ""
	cmd := &cobra.Command{
		Use: "discard-copy VM --on HOST", Short: "Discard a copy that was kept because it may have writes of its own",
		Long: `After a split brain, a quorum override or a host's reinstallation, a copy may have writes that the pool's copy lacks.
The pool keeps it unchanged; status shows its host. This command overwrites or deletes it, so these writes are lost.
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
			return o.risk(cmd.Context(), r, args[0], confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().StringVar(&on, "on", "", "the host whose copy is discarded")
	return cmd
}
