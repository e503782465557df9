package status

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/core/node"
)

// An alarm is something that one host finds out about a VM, and that needs a person. The host writes its alarms to the control log,
// so every member reports them in events, status and metrics, even while that host is down.
type alarm struct {
	kind alarmKind
	vm   model.VMID
	host model.NodeID
}

// alarmKind is stored in the control log, and is also the kind of the event that raises the alarm.
type alarmKind string

const (
	unmanagedDomain alarmKind = "unmanaged-domain" // somebody has used xl create with the name of a protected VM
	unmanagedDevice alarmKind = "unmanaged-device" // somebody has hot-plugged a device with xl
	diskChanged     alarmKind = "disk-changed"     // a copy was written from dom0 while the VM was off
	copyDiverged    alarmKind = "split-brain"      // the host keeps the copy of the history that lost
	copyStale       alarmKind = "stale-copy"       // the only in-sync copy may have lost writes
	bootFailed      alarmKind = "boot-failed"      // the host has repeatedly failed to boot the guest
)

// alarmKinds are those that this release knows; a later one may publish others.
var alarmKinds = map[alarmKind]struct {
	weight   v1.Event_Weight
	describe func(*Reporter, *pool.Config, model.NodeSet) string
	cleared  string // a format for the names of the VM and the host
}{
	unmanagedDomain: {events.Critical, (*Reporter).describeUnmanagedDomain, "The domain %s on %s that Holdfast did not start is gone."},
	unmanagedDevice: {events.Critical, (*Reporter).describeUnmanagedDevice, "The device that was attached to %s on %s outside Holdfast is gone."},
	diskChanged:     {events.Warning, (*Reporter).DescribeChangedDisk, "The changed disk of %s on %s no longer needs a decision."},
	copyDiverged:    {events.Critical, (*Reporter).DescribeSplitBrain, "The diverged copy of %s on %s no longer needs a decision."},
	bootFailed:      {events.Critical, (*Reporter).DescribeBootFailure, "The failed boots of %s on %s are no longer held against that host."},
	copyStale:       {events.Critical, (*Reporter).describeStaleCopy, "The stale copy of %s on %s no longer needs a decision."},
}

// hostAlarms is the document in which a member publishes its alarms. The VMs of each kind are sorted.
type hostAlarms map[alarmKind][]model.VMID

func alarmsKey(host model.NodeID) model.DocumentKey {
	return model.DocumentKey{Node: host, Number: node.DocumentAlarms}
}

// alarmSet holds alarms of the whole pool.
type alarmSet map[alarm]bool

// hosts returns the hosts that have an alarm about a VM.
func (s alarmSet) hosts(kind alarmKind, vm model.VMID) (hosts model.NodeSet) {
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
		return cmp.Or(cmp.Compare(x.vm, y.vm), cmp.Compare(x.host, y.host), cmp.Compare(x.kind, y.kind))
	})
	return slices.DeleteFunc(sorted, func(a alarm) bool { return other[a] })
}

// alarmInterval is how often a host looks for alarms and publishes them.
const alarmInterval = 2 * time.Second

// Run publishes this host's alarms and announces those of all hosts, until the daemon ends. It must not be called in the loop.
func (r *Reporter) Run() {
	for {
		if !r.cfg.Witness {
			r.cfg.Inventory.Scan()
			r.publishBootFailures()
			r.publishAlarms()
		}
		if !r.node.Post(r.announceAlarms) || !r.node.Sleep(alarmInterval) {
			return
		}
	}
}

// publishAlarms writes this host's alarms to the control log if they have changed. It must not be called in the loop.
func (r *Reporter) publishAlarms() {
	n := r.node
	var write model.Order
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
		raise := func(kind alarmKind, raised bool) {
			if raised {
				found[kind] = append(found[kind], c.VM)
			}
		}
		raise(unmanagedDomain, r.cfg.Inventory.Unmanaged(c.VM))
		raise(unmanagedDevice, r.cfg.Inventory.Hotplugged(c.VM))
		raise(copyDiverged, n.Diverged(c.VM).Has(host))
		raise(bootFailed, n.Unbootable(c.VM))
		raise(copyStale, n.OnlyCopyStale(c.VM))
		raise(diskChanged, c.Homes.Has(host) && r.changedHere(c.VM))
	}
	return found
}

// changedHere reports whether this host's copy of a VM was changed from dom0.
func (r *Reporter) changedHere(id model.VMID) bool {
	v := r.cfg.Guests.Get(id)
	return v != nil && v.Volume() != nil && v.Volume().Offline().Changed
}

// announceAlarms adds an event for each alarm that is new, and for each that has cleared.
func (r *Reporter) announceAlarms() {
	n, state := r.node, r.node.Pool()
	before, now := r.alarms, alarmSet{}
	for host := range state.Members().Hosts.All() {
		for kind, vms := range r.alarmsOf(host) {
			for _, vm := range vms {
				if _, known := alarmKinds[kind]; known && state.VM(vm).Gen != 0 {
					now[alarm{kind, vm, host}] = true
				}
			}
		}
	}
	r.alarms = now
	for _, a := range now.without(before) {
		c, kind := state.VM(a.vm), alarmKinds[a.kind]
		r.cfg.Events.Say(kind.weight, string(a.kind), n.VMName(a.vm), n.MemberName(a.host), "%s", kind.describe(r, &c, now.hosts(a.kind, a.vm)))
	}
	for _, a := range before.without(now) {
		if state.VM(a.vm).Gen != 0 { // or it was forgotten
			vm, host := n.VMName(a.vm), n.MemberName(a.host)
			r.cfg.Events.Say(events.Normal, string(a.kind)+"-cleared", vm, host, alarmKinds[a.kind].cleared, vm, host)
		}
	}
}

// UnmanagedOn returns the hosts that have reported a domain with a VM's name which Holdfast did not start.
func (r *Reporter) UnmanagedOn(id model.VMID) model.NodeSet {
	return r.alarms.hosts(unmanagedDomain, id)
}

// DivergedOn returns the hosts that keep a diverged copy of a VM after a split brain.
func (r *Reporter) DivergedOn(id model.VMID) model.NodeSet {
	return r.alarms.hosts(copyDiverged, id) | r.node.Diverged(id)&model.Nodes(r.node.Self())
}

// ChangedOn returns the hosts whose copy of a VM is known to be changed from dom0: from their latest answers, or else from their
// alarms.
func (r *Reporter) ChangedOn(c *pool.Config) (hosts model.NodeSet) {
	heard, _ := r.node.Reach()
	for host := range c.Homes.All() {
		home, answered := r.cfg.Inventory.Home(c, host)
		if home.Changed || (!answered || !heard.Has(host)) && slices.Contains(r.alarmsOf(host)[diskChanged], c.VM) {
			hosts = hosts.With(host)
		}
	}
	return hosts
}
