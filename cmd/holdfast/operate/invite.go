package operate

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func inviteCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use:   "invite host|witness [NAME]",
		Short: "Print a join command for another machine, valid for one hour",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return fmt.Errorf("invite needs a role, and optionally a name: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			request := &v1.InviteRequest{Role: args[0]}
			if request.Role != "host" && request.Role != "witness" {
				return fmt.Errorf("there is no role %q: holdfast %s", args[0], cmd.Use)
			}
			if len(args) == 2 {
				request.Name = args[1]
			}
			return a.invite(cmd.Context(), request)
		},
	}
	a.flags(cmd)
	return cmd
}

func (a *asking) invite(ctx context.Context, request *v1.InviteRequest) error {
	answer, err := a.client().Invite(ctx, connect.NewRequest(request))
	if err != nil {
		return a.failed(ctx, err)
	}
	if a.json {
		return a.printJSON(answer.Msg)
	}
	links := ""
	if request.Role == "host" {
		links = ", adding --a1 and --a2 if it has replication links"
	}
	_, err = fmt.Fprintf(a.Out, "On the new machine, run this within an hour%s:\n  holdfast join %s\n", links, answer.Msg.Token)
	return err
}
