package daemon

import (
	"context"
	"net"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// Handles reports whether a kind of effect has a handler.
func (d *Daemon) Handles(kind model.EffectKind) (handles bool) {
	_ = d.node.Do(func() { handles = d.node.Handles(kind) })
	return handles
}

// Admit makes a machine a member without an invitation.
func (d *Daemon) Admit(m link.Member, role member.Role) (member.Welcome, error) {
	return d.cluster.Admit(node.MemberDocument{Member: m}, role)
}

// DialStream opens a checkpoint stream to another member.
func (d *Daemon) DialStream(ctx context.Context, to model.NodeID) (net.Conn, error) {
	return d.links.Dial(ctx, to, model.LinkManagement)
}

// FollowedSession returns the number of a VM, and the session whose checkpoints this member takes.
func (d *Daemon) FollowedSession(name string) (vm model.VMID, session uint64) {
	_ = d.node.Do(func() {
		vm = d.node.FindVM(name)
		session = d.node.Follows(vm)
	})
	return vm, session
}

// QueryPeer asks another member what it has for guests.
func (d *Daemon) QueryPeer(ctx context.Context, to model.NodeID) error {
	_, err := d.cluster.Call(ctx, to, cluster.Request{Machine: true})
	return err
}

// ListedAt reports whether this member's copy of the pool's log has a member at an IP address.
func (d *Daemon) ListedAt(id model.NodeID, ip string) (listed bool) {
	_ = d.node.Do(func() { // or the daemon has ended
		m, _ := d.node.Described(id)
		host, _, _ := net.SplitHostPort(m.Addresses[model.LinkManagement])
		listed = host == ip
	})
	return listed
}

// StoredDefinition returns a VM's definition as the pool's log has it.
func (d *Daemon) StoredDefinition(name string) (text []byte, err error) {
	err = d.node.Do(func() {
		text = []byte(d.node.Pool().Document(model.DocumentKey{VM: d.node.FindVM(name), Number: node.DocumentDefinition}).Data)
	})
	return text, err
}

// DropDiskProperties rewrites the definition of a VM with one disk as an earlier release would have stored it.
func (d *Daemon) DropDiskProperties(name string) error {
	n := d.node
	return n.Rewrite(n.Context(), func() (model.Command, error) {
		id := n.FindVM(name)
		definition, _ := n.Definition(id)
		definition.Disks.Properties = hypervisor.DiskProperties{}
		return n.Write(model.DocumentKey{VM: id, Number: node.DocumentDefinition}, definition), nil
	})
}

// AppendConfig adds lines to the stored configuration of a VM, without the checks of this release.
func (d *Daemon) AppendConfig(name, lines string) error {
	n := d.node
	return n.Rewrite(n.Context(), func() (model.Command, error) {
		id := n.FindVM(name)
		definition, _ := n.Definition(id)
		definition.Config += lines
		return n.Write(model.DocumentKey{VM: id, Number: node.DocumentDefinition}, definition), nil
	})
}

// BeginMarks is that of the copies.Keeper.
func (d *Daemon) BeginMarks(ctx context.Context, name string) (finish func() []string) {
	var id model.VMID
	_ = d.node.Do(func() { id = d.node.FindVM(name) }) // or there are no marks
	return d.copies.BeginMarks(ctx, id)
}

// TakeImage returns an image of this member's copy of a VM, without the checks of a backup.
func (d *Daemon) TakeImage(ctx context.Context, name string) (*volume.Image, error) {
	var disks *volume.Volume
	if err := d.node.Do(func() { disks = d.guests.Get(d.node.FindVM(name)).Volume() }); err != nil {
		return nil, err
	}
	return disks.TakeImage(ctx, 0, func() error { return nil })
}
