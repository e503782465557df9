package status

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
)

// An alarm is something that one host finds out about a VM, and that needs a person. The host writes its alarms to the control log,
// so every member reports them in events, status and metrics, even while that host is down.
type alarm struct {
	kind *events.Kind
	vm   model.VMID
	host model.NodeID
}

// alarmKinds are those that this release knows, each with what composes its text. A later release may publish others.
var alarmKinds = map[*events.Kind]func(*Reporter, *pool.Config, model.NodeSet) string{
	events.UnmanagedDomain: (*Reporter).describeUnmanagedDomain,
	events.UnmanagedDevice: (*Reporter).describeUnmanagedDevice,
	events.DiskChanged:     (*Reporter).DescribeChangedDisk,
	events.SplitBrain:      (*Reporter).DescribeSplitBrain,
	events.BootFailed:      (*Reporter).DescribeBootFailure,
	events.StaleCopy:       (*Reporter).describeStaleCopy,
	events.Asleep:          (*Reporter).describeSleep,
	events.GuestSilent:     (*Reporter).describeSilence,
	events.HostCache:       (*Reporter).describeHostCache,
	events.ShutdownOverdue: (*Reporter).describeOverdueShutdown,
}

// hostAlarms is the document in which a member publishes its alarms, by the codes of their events. The VMs of each are sorted.
type hostAlarms map[string][]model.VMID

// These keys of hostAlarms are no alarms of their own. They say of a stale copy which other one is proved to be newer.
const (
	newerSecondCopy   = "newer-second-copy"
	newerRecoveryCopy = "newer-recovery-copy"
)

func alarmsKey(host model.NodeID) model.DocumentKey {
	return model.DocumentKey{Node: host, Number: node.DocumentAlarms}
}

// alarmSet holds alarms of the whole pool.
type alarmSet map[alarm]bool

// hosts returns the hosts that have an alarm about a VM.
func (s alarmSet) hosts(kind *events.Kind, vm model.VMID) (hosts model.NodeSet) {
	for a := range s {
		if a.kind == kind && a.vm == vm {
			hosts = hosts.With(a.host)
		}
	}
	return hosts
}

// without returns the alarms that another set lacks, in a fixed order.
func (s alarmSet) without(other alarmSet) []alarm {
	sorted := slices.SortedFunc(maps.Keys(s), func(x, y alarm) int {
		return cmp.Or(cmp.Compare(x.vm, y.vm), cmp.Compare(x.host, y.host), cmp.Compare(x.kind.Code(), y.kind.Code()))
	})
	return slices.DeleteFunc(sorted, func(a alarm) bool { return other[a] })
}

// alarmInterval is how often a host looks for alarms and publishes them.
const alarmInterval = 2 * time.Second

// Run publishes this host's alarms and announces those of all hosts, until the daemon ends. It must not be called in the loop.
func (r *Reporter) Run() {
	go r.watchFaults()
	for {
		if !r.cfg.Witness {
			r.cfg.Inventory.Scan()
			r.publishBootFailures()
			r.publishAlarms()
		}
		if !r.node.Post(r.announceAlarms) || !r.node.Tick(alarmInterval) {
			return
		}
	}
}

// publishAlarms writes this host's alarms to the control log if they have changed. It must not be called in the loop.
func (r *Reporter) publishAlarms() {
	n := r.node
	var write model.Command
	if n.Do(func() {
		stored := hostAlarms{}
		n.Read(alarmsKey(n.Self()), &stored)
		if own := r.alarmsOf(n.Self()); n.Decides() && !maps.EqualFunc(own, stored, slices.Equal) {
			write = n.Write(alarmsKey(n.Self()), own)
		}
	}) != nil || write.Kind == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(n.Context(), alarmInterval) // the next scan must not wait for a quorum
	defer cancel()
	if err := n.Commit(ctx, write); err != nil {
		n.Log().Debug("this host's alarms are not in the control log yet", "reason", err)
	}
}

// alarmsOf returns a host's alarms. After its first scan, this host knows its own better than the control log does.
func (r *Reporter) alarmsOf(host model.NodeID) hostAlarms {
	n, found := r.node, hostAlarms{}
	if host != n.Self() || !r.cfg.Inventory.Scanned() {
		n.Read(alarmsKey(host), &found)
		return found
	}
	for _, c := range n.Pool().VMs() {
		raise := func(kind *events.Kind, raised bool) {
			if raised {
				found[kind.Code()] = append(found[kind.Code()], c.VM)
			}
		}
		raise(events.UnmanagedDomain, r.cfg.Inventory.Unmanaged(c.VM))
		raise(events.UnmanagedDevice, r.cfg.Inventory.Hotplugged(c.VM))
		raise(events.Asleep, r.cfg.Inventory.Asleep(c.VM))
		raise(events.GuestSilent, r.agentIsSilent(c.VM))
		raise(events.HostCache, r.cachesWrites(c.VM))
		raise(events.ShutdownOverdue, r.shutdownIsOverdue(c.VM))
		raise(events.SplitBrain, n.Diverged(c.VM).Has(host))
		raise(events.BootFailed, n.Unbootable(c.VM))
		raise(events.StaleCopy, n.OnlyCopyStale(c.VM))
		raise(events.DiskChanged, c.Homes.Has(host) && r.changedHere(c.VM))
		if newer := n.Engine().NewerCopy(c.VM); newer != model.NoNode && n.OnlyCopyStale(c.VM) {
			key := newerSecondCopy
			if newer == c.Recovery {
				key = newerRecoveryCopy
			}
			found[key] = append(found[key], c.VM)
		}
	}
	return found
}

// changedHere reports whether this host's copy of a VM was changed from dom0.
func (r *Reporter) changedHere(id model.VMID) bool {
	v := r.cfg.Guests.Get(id)
	return v != nil && v.Volume() != nil && v.Volume().Offline().Changed
}

// followAlarms takes up another host's alarms at once. A member that has just caught up would otherwise say REDUNDANT without them.
func (r *Reporter) followAlarms(n *model.Notice) {
	if n.Kind == model.NoticeDocument && n.Node != model.NoNode && n.Node != r.node.Self() && n.Number == node.DocumentAlarms {
		r.node.Soon(r.announceAlarms)
	}
}

// isSettled reports whether an alarm is about a diverged copy that has been chosen since, as the VM's only one in sync. The log shows
// that before the host withdraws the alarm, which it cannot do while it is down.
func (a alarm) isSettled(c pool.Config) bool {
	return a.kind == events.SplitBrain && c.Primary == a.host && c.InSync == model.Nodes(a.host)
}

// endSettledAlarms does not wait for the next round. By then the other copy may be in sync again, and the log no longer shows the choice.
func (r *Reporter) endSettledAlarms(*pool.State) {
	for a := range r.alarms {
		if !a.isSettled(r.node.Pool().VM(a.vm)) {
			continue
		}
		r.node.Soon(r.announceAlarms)
		if a.host == r.node.Self() {
			go r.publishAlarms()
		}
	}
}

// announceAlarms adds an event for each alarm that is new, and for each that has cleared.
func (r *Reporter) announceAlarms() {
	n, state := r.node, r.node.Pool()
	before, now := r.alarms, alarmSet{}
	for host := range state.Members().Hosts.All() {
		published := r.alarmsOf(host)
		for kind := range alarmKinds {
			for _, vm := range published[kind.Code()] {
				if a, c := (alarm{kind, vm, host}), state.VM(vm); c.Gen != 0 && !a.isSettled(c) {
					now[a] = true
				}
			}
		}
	}
	r.alarms = now
	for _, a := range now.without(before) {
		c := state.VM(a.vm)
		r.cfg.Events.Say(a.kind, n.VMName(a.vm), n.MemberName(a.host), alarmKinds[a.kind](r, &c, now.hosts(a.kind, a.vm)))
	}
	for _, a := range before.without(now) {
		if state.VM(a.vm).Gen != 0 { // or it was forgotten
			r.cfg.Events.Say(a.kind.Cleared(), n.VMName(a.vm), n.MemberName(a.host))
		}
	}
}

// HasAlarm reports whether a host has an alarm about a VM's ID. One that does not respond keeps those of a VM that was removed.
func (r *Reporter) HasAlarm(id model.VMID) bool {
	for host := range r.node.Pool().Members().Hosts.All() {
		for _, vms := range r.alarmsOf(host) {
			if slices.Contains(vms, id) {
				return true
			}
		}
	}
	return false
}

// UnmanagedOn returns the hosts that have reported a domain with a VM's name which Holdfast did not start.
func (r *Reporter) UnmanagedOn(id model.VMID) model.NodeSet {
	return r.alarms.hosts(events.UnmanagedDomain, id)
}

// DivergedOn returns the hosts that keep a diverged copy of a VM after a split brain.
func (r *Reporter) DivergedOn(id model.VMID) model.NodeSet {
	return r.alarms.hosts(events.SplitBrain, id) | r.node.Diverged(id)&model.Nodes(r.node.Self())
}

// ChangedOn returns the hosts whose copy of a VM is known to be changed from dom0: from their latest answers, or else from their
// alarms.
func (r *Reporter) ChangedOn(c *pool.Config) (hosts model.NodeSet) {
	heard, _ := r.node.Reach()
	for host := range c.Homes.All() {
		home, answered := r.cfg.Inventory.Home(c, host)
		if home.Changed || (!answered || !heard.Has(host)) && slices.Contains(r.alarmsOf(host)[events.DiskChanged.Code()], c.VM) {
			hosts = hosts.With(host)
		}
	}
	return hosts
}
