package operate

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// failOverCommand is the former name of "recovery start", which scripts may still use.
func failOverCommand(t Terminal) *cobra.Command {
	cmd := recoveryStartCommand(t)
	cmd.Use, cmd.Hidden = "fail-over VM", true
	return cmd
}

func recoveryStartCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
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
			v, result := find(s, args[0]), ", from its recovery copy."
			if until := v.Recovery.GetCompleteUntil(); until != nil {
				result += " It has all writes until " + api.Time(until.AsTime()) + "."
			}
			o.vm = v.Name
			r := &v1.DoRequest{Order: &v1.DoRequest_FailOver{FailOver: &v1.AboutVM{Vm: v.Name}}, Expect: v.Revision}
			return o.risk(cmd.Context(), r, v.Name, confirm, movedFrom(v, result))
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	return cmd
}

func failBackCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "fail-back VM", Short: "Return a VM to its own hosts after \"recovery start\"",
		Long: `Shuts the VM down on the recovery host, sends its last writes to its own site, and boots it there. No write is lost.

The VM's own host must have caught up first. With --when-ready, the command waits for that.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := o.status(cmd.Context())
			if err != nil {
				return err
			}
			v := find(s, args[0])
			o.vm = v.Name
			r := &v1.DoRequest{Order: &v1.DoRequest_FailBack{FailBack: &v1.AboutVM{Vm: v.Name}}}
			return o.order(cmd.Context(), r, movedFrom(v, " again. No write was lost."))
		},
	}
	o.flags(cmd)
	return cmd
}

// movedFrom is the goal that a VM runs on another host than before. result continues the sentence that says so.
func movedFrom(before *v1.VM, result string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		v := find(s, before.Name)
		if runs, _ := running(v.Name)(s); !runs || v.RunsOn == before.RunsOn {
			return false, v.Name + " is being started"
		}
		return true, fmt.Sprintf("%s runs on %s%s", v.Name, v.RunsOn, result)
	}
}
