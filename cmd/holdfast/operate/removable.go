package operate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
)

// removableCommand is what the package asks before it is removed.
func removableCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	state := ""
	cmd := &cobra.Command{
		Use: "removable", Short: "Check whether Holdfast can be removed from this machine", Hidden: true,
		Args: names(0, "no name"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.removable(cmd.Context(), state); err != nil {
				return &Exit{exitRefused, err.Error()}
			}
			return nil
		},
	}
	a.flags(cmd)
	cmd.Flags().StringVar(&state, "state", member.StateFolder, "folder with the member's key and the pool's log")
	return cmd
}

// removable returns why Holdfast must not be removed from this machine, or nil: VMs would lose a copy.
func (a *asking) removable(ctx context.Context, state string) error {
	identity, err := member.ReadIdentity(state)
	if errors.Is(err, member.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	answer, err := a.client().Status(ctx, connect.NewRequest(&v1.StatusRequest{}))
	if err != nil {
		return fmt.Errorf("%s is a member of the pool %s, and may have copies of VMs. Start its daemon to check (systemctl start holdfastd). "+
			"To make the machine forget the pool instead, move %s away", identity.Name, identity.Pool, state)
	}
	var vms []string
	for _, v := range answer.Msg.Vms {
		if v.RunsOn == identity.Name || v.OtherCopy == identity.Name || v.RecoveryCopy == identity.Name {
			vms = append(vms, v.Name)
		}
	}
	if len(vms) > 0 {
		return fmt.Errorf("%s has a copy of %s. End its protection first: %s, then %s", identity.Name, strings.Join(vms, " and of "), api.Command("stop", vms[0]), api.Command("forget", vms[0]))
	}
	return nil
}
