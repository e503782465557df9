package operate

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// fromDestination has the pool restore a backup that one of its destinations holds.
func (r *restoring) fromDestination(cmd *cobra.Command) (err error) {
	if err := rejectFlags(cmd, "with --from", "bridge", "trust-config"); err != nil {
		return err
	}
	if r.backupOf != "" && r.backupOf != r.name {
		return errors.New("with --from, --backup-of accepts only another VM of the same name; restore any other backup from its file")
	}
	restore := &v1.RestoreBackup{Destination: r.destination, Backup: r.path, DiscardPresent: r.discardPresent}
	request := &v1.DoRequest{Order: &v1.DoRequest_RestoreBackup{RestoreBackup: restore}}
	if request.ShutdownSeconds, err = shutdownSeconds(cmd, r.timeout); err != nil {
		return err
	}
	if r.level != "" {
		if r.level, err = api.ParseLevel(r.level); err != nil {
			return err
		}
	}
	if err := r.revision(cmd.Context(), request, r.name); err != nil {
		return err
	}
	if exists := request.Expect != ""; exists {
		restore.Vm, request.Force = r.name, r.backupOf != ""
		err = rejectFlags(cmd, "because "+r.name+" exists", "level", "second", "connected", "disconnected")
	} else {
		restore.As = &v1.NewVM{Name: r.name, Level: r.level, Second: r.second, Connected: r.connected, Disconnected: r.disconnected}
		err = rejectFlags(cmd, "because the pool has no VM "+r.name, "discard-present", "timeout", "backup-of")
		if err == nil && !r.connected && !r.disconnected { // a host with efa71654 connects the NICs by default
			restore.As.Disconnected, err = r.getsAnotherName(cmd.Context())
		}
	}
	if err != nil {
		return err
	}
	// A new VM is confirmed too, because a mistyped name would boot a second instance of a server.
	return r.risk(cmd.Context(), request, r.name, r.confirmed)
}

// getsAnotherName reports false only if the destination lists the backup as that of a VM with the name of the new one.
func (r *restoring) getsAnotherName(ctx context.Context) (bool, error) {
	list, err := api.ServiceClient(r.client(), rpc.NewDestinationsClient).List(ctx, connect.NewRequest(&v1.ListDestinationsRequest{Vm: r.name}))
	if err != nil {
		return false, r.failed(ctx, err)
	}
	isOfNamesake := func(b *v1.StoredBackup) bool { return b.Name == r.path && b.Vm == r.name }
	return !slices.ContainsFunc(list.Msg.Destinations, func(d *v1.Destination) bool {
		return d.Name == r.destination && slices.ContainsFunc(d.Backups, isOfNamesake)
	}), nil
}
