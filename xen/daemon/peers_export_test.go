package daemon

import (
	"context"
	"net"

	"holdfast/engine/model"
)

// DialStream opens a checkpoint stream to another member.
func (d *Daemon) DialStream(ctx context.Context, to model.NodeID) (net.Conn, error) {
	return d.net.Dial(ctx, to, model.LinkManagement)
}

// FollowedSession returns the number of a VM, and the session whose checkpoints this member takes.
func (d *Daemon) FollowedSession(name string) (vm model.VMID, session uint64) {
	_ = d.inLoop(func() {
		vm = d.findVM(name)
		session = d.node.Follows(vm)
	})
	return vm, session
}

// QueryPeer asks another member what it has for guests.
func (d *Daemon) QueryPeer(ctx context.Context, to model.NodeID) error {
	_, err := d.question(ctx, to, question{Machine: true})
	return err
}
