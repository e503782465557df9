package operate

import (
	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// failOverCommand is the former name of "recovery start", which scripts may still use.
func failOverCommand(t Terminal) *cobra.Command {
	cmd := recoveryStartCommand(t)
	cmd.Use, cmd.Hidden = "fail-over VM", true
	return cmd
}

func recoveryStartCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	confirm := ""
	cmd := &cobra.Command{
		Use: "start VM", Short: "Start a VM from its recovery copy, when its site is lost",
		Long: `Boots a VM on its recovery host. The writes that the recovery copy lacks are lost, so the command first shows how old
the copy is. Confirm by typing the VM's name, or with --confirm VM.

If the pool has lost its quorum with the site, the command says how to continue without it.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := o.status(cmd.Context())
			if err != nil {
				return err
			}
			v := find(s, args[0])
			if until := v.Recovery.GetCompleteUntil(); until != nil {
				o.postscript = " It has all writes until " + units.Time(until.AsTime()) + "."
			}
			r := &v1.DoRequest{Order: &v1.DoRequest_FailOver{FailOver: &v1.AboutVM{Vm: v.Name}}, Expect: v.Revision}
			return o.riskNow(cmd.Context(), r, v.Name, confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	return cmd
}

func failBackCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "fail-back VM", Short: "Return a VM to its own hosts after \"recovery start\"",
		Long: `Shuts the VM down on the recovery host, sends its last writes to its own site, and boots it there. No write is lost.

The VM's own host must have caught up first. With --when-ready, the command waits for that.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_FailBack{FailBack: &v1.AboutVM{Vm: args[0]}}})
		},
	}
	o.flags(cmd)
	return cmd
}
