package daemon

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// The engine tells of a VM on the host that runs it. People who look at another member, perhaps because that host is
// dead, want to know it too. So each member also tells, in the same words, what the pool's log says of the other VMs.

// settling is how long a new life only learns: what was decided before is no news.
const settling = 5 * time.Second

// known is what was told of the pool.
type known struct {
	applied uint64
	vms     map[model.VMID]pool.Config
	members pool.Members
}

// news tells what the pool has decided since it was called last.
func (o *operators) news() {
	o.replay.update(o.d)
	state := o.d.node.Pool()
	if state.Applied() == o.known.applied {
		return
	}
	before := o.known
	o.known = known{applied: state.Applied(), members: state.Members(), vms: map[model.VMID]pool.Config{}}
	for _, c := range state.VMs() {
		o.known.vms[c.VM] = c
	}
	if time.Since(o.d.began) < settling || before.applied == 0 {
		return
	}
	for _, c := range state.VMs() {
		if old := before.vms[c.VM]; c != old && c.Primary != o.d.cfg.Engine.ID {
			o.changed(&old, &c)
		}
	}
	o.tellMembers(model.NoticeMaintenance, o.known.members.Maintenance&^before.members.Maintenance)
	o.tellMembers(model.NoticeResumed, before.members.Maintenance&^o.known.members.Maintenance)
	o.tellMembers(model.NoticeJoined, o.known.members.All()&^before.members.All())
	o.tellMembers(model.NoticeLeaving, o.known.members.Leaving&^before.members.Leaving)
	o.tellMembers(model.NoticeLeft, before.members.All()&^o.known.members.All())
}

// changed tells what a decision means for a VM that another host runs.
func (o *operators) changed(old, c *pool.Config) {
	tell := func(kind model.NoticeKind, detail string) {
		o.tell(&model.Notice{Kind: kind, VM: c.VM, Node: c.Primary, Detail: detail})
	}
	switch {
	case old.Gen == 0 || c.Off:
	case old.Primary != c.Primary && old.Level == model.LevelFT && old.Secondary == c.Primary && c.Cause != pool.KindStart:
		tell(model.NoticePromoted, "")
	case old.Primary != c.Primary || c.Cause == pool.KindStart && old.Cause != pool.KindStart:
		tell(model.NoticeStarted, "")
	}
	if old.Gen != 0 && old.Level != c.Level {
		tell(model.NoticeLevel, c.Level.String())
	}
	whole := func(c *pool.Config) bool { return c.InSync == c.Homes && !c.Exposed() && !c.DiskOnly }
	switch {
	case c.Off && !old.Off:
		tell(model.NoticeOff, "")
	case c.Off || c.Level == model.LevelNone:
	case c.Exposed() && (old.Gen == 0 || !old.Exposed() || old.Primary != c.Primary):
		tell(model.NoticeExposed, "")
	case whole(c) && !whole(old):
		tell(model.NoticeProtected, "")
	}
}

func (o *operators) tellMembers(kind model.NoticeKind, who model.NodeSet) {
	for ; !who.Empty(); who = who.Without(who.First()) {
		o.tell(&model.Notice{Kind: kind, Node: who.First()})
	}
}
