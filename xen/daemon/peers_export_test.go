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

// ListedAt reports whether this member's copy of the pool's log has a member at an IP address.
func (d *Daemon) ListedAt(id model.NodeID, ip string) (listed bool) {
	_ = d.inLoop(func() { // or the daemon has ended
		m, _ := d.described(id)
		host, _, _ := net.SplitHostPort(m.Addresses[model.LinkManagement])
		listed = host == ip
	})
	return listed
}
