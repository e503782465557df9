package daemon

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// An alarm is something that one host finds out about a VM, and that needs a person. The host writes its alarms to the pool's log, so every member reports
// them in events, status and metrics, also while that host is down.
type alarm struct {
	kind alarmKind
	vm   model.VMID
	host model.NodeID
}

// alarmKind is also the kind of the event that raises the alarm.
type alarmKind string

const (
	unmanagedDomain alarmKind = "unmanaged-domain" // see unmanaged.go
	unmanagedDevice alarmKind = "unmanaged-device" // see hotplug.go
	diskChanged     alarmKind = "disk-changed"     // see offline.go
	copyDiverged    alarmKind = "split-brain"      // see split_brain.go
	copyStale       alarmKind = "stale-copy"       // see stale_copy.go
)

// alarmKinds are those that this release knows. cleared takes the names of the VM and the host.
var alarmKinds = map[alarmKind]struct {
	weight  v1.Event_Weight
	cleared string
}{
	unmanagedDomain: {critical, "The domain %s on %s that Holdfast did not start is gone."},
	unmanagedDevice: {critical, "The device that was attached to %s on %s outside Holdfast is gone."},
	diskChanged:     {warning, "The changed disk of %s on %s needs no decision any more."},
	copyDiverged:    {critical, "The diverged copy of %s on %s needs no decision any more."},
	copyStale:       {critical, "The stale copy of %s on %s needs no decision any more."},
}

// hostAlarms is a member's document with its alarms. The VMs of each kind are sorted.
type hostAlarms map[alarmKind][]model.VMID

func alarmsKey(host model.NodeID) model.DocumentKey {
	return model.DocumentKey{Node: host, Number: documentAlarms}
}

// alarms are those of the whole pool that people have been told of. They belong to the loop.
type alarms map[alarm]bool

// hosts returns the hosts that have an alarm about a VM.
func (a alarms) hosts(kind alarmKind, vm model.VMID) (hosts model.NodeSet) {
	for one := range a {
		if one.kind == kind && one.vm == vm {
			hosts = hosts.With(one.host)
		}
	}
	return hosts
}

func (a alarms) sorted() []alarm {
	return slices.SortedFunc(maps.Keys(a), func(x, y alarm) int {
		return cmp.Or(cmp.Compare(x.vm, y.vm), cmp.Compare(x.host, y.host), cmp.Compare(x.kind, y.kind))
	})
}

// alarmsOf returns a host's alarms. This host knows its own better than the log does, once it has looked.
func (d *Daemon) alarmsOf(host model.NodeID) hostAlarms {
	found := hostAlarms{}
	if host != d.cfg.Engine.ID || d.unmanaged == nil {
		d.read(alarmsKey(host), &found)
		return found
	}
	for _, c := range d.node.Pool().VMs() {
		if d.unmanaged[c.VM] {
			found[unmanagedDomain] = append(found[unmanagedDomain], c.VM)
		}
		if d.hotplugged[c.VM] {
			found[unmanagedDevice] = append(found[unmanagedDevice], c.VM)
		}
		if d.node.Diverged(c.VM).Has(host) {
			found[copyDiverged] = append(found[copyDiverged], c.VM)
		}
		if d.node.OnlyCopyStale(c.VM) {
			found[copyStale] = append(found[copyStale], c.VM)
		}
		if !c.Homes.Has(host) {
			continue
		}
		if v := d.vm(c.VM); v != nil && v.offline.changed() {
			found[diskChanged] = append(found[diskChanged], c.VM)
		}
	}
	return found
}

// publishAlarms writes this host's alarms to the pool's log if they have changed. It is not for the loop.
func (d *Daemon) publishAlarms(ctx context.Context) {
	var order model.Order
	if d.inLoop(func() {
		self, stored := d.cfg.Engine.ID, hostAlarms{}
		d.read(alarmsKey(self), &stored)
		if own := d.alarmsOf(self); d.node.Decides() && !maps.EqualFunc(own, stored, slices.Equal) {
			order = d.write(alarmsKey(self), own)
		}
	}) != nil || order.Kind == 0 {
		return
	}
	if err := d.insist(ctx, order); err != nil {
		d.log.Debug("this host's alarms are not in the pool's log yet", "reason", err)
	}
}

// announceAlarms tells people of new alarms, and gives the all-clear for those that are over.
func (d *Daemon) announceAlarms() {
	state, now := d.node.Pool(), alarms{}
	for rest := state.Members().Hosts; !rest.Empty(); rest = rest.Without(rest.First()) {
		for kind, vms := range d.alarmsOf(rest.First()) {
			for _, vm := range vms {
				if _, known := alarmKinds[kind]; known && state.VM(vm).Gen != 0 {
					now[alarm{kind, vm, rest.First()}] = true
				}
			}
		}
	}
	before := d.alarms
	d.alarms = now
	for _, a := range now.sorted() {
		if c := state.VM(a.vm); !before[a] {
			d.operators.say(alarmKinds[a.kind].weight, string(a.kind), d.vmName(a.vm), d.memberName(a.host), "%s", d.describeAlarm(a.kind, &c, now.hosts(a.kind, a.vm)))
		}
	}
	for _, a := range before.sorted() {
		if now[a] || state.VM(a.vm).Gen == 0 {
			continue
		}
		vm, host := d.vmName(a.vm), d.memberName(a.host)
		d.operators.say(normal, string(a.kind)+"-cleared", vm, host, alarmKinds[a.kind].cleared, vm, host)
	}
}

// describeAlarm says what some hosts have found, and what to do.
func (d *Daemon) describeAlarm(kind alarmKind, c *pool.Config, hosts model.NodeSet) string {
	switch kind {
	case diskChanged:
		return d.describeChange(c, hosts)
	case copyDiverged:
		return d.describeSplit(c, hosts)
	case copyStale:
		return d.describeStale(c, hosts.First())
	case unmanagedDevice:
		return fmt.Sprintf("A disk, NIC or PCI device was attached to %s on %s outside Holdfast. It is not protected, and a failover would lose it. "+
			"Detach it there with xl; xl block-list, network-list and pci-list show the devices.", d.vmName(c.VM), list(d.memberNames(hosts)))
	}
	return fmt.Sprintf("A domain %s that Holdfast did not start runs on %s. Its writes are not mirrored, and it may use the addresses of the protected guest. "+
		"Shut it down there: xl shutdown %[1]s", d.vmName(c.VM), list(d.memberNames(hosts)))
}

// addAlarms completes a status with what the hosts have reported about its VMs.
func (w *view) addAlarms(s *v1.StatusResponse) {
	var urgent, todo []string
	for i, c := range w.state.VMs() {
		v := s.Vms[i]
		if c.Off {
			w.describeStop(v, &c)
			v.Note = cmp.Or(w.d.describeCheck(&c), v.Note)
		}
		if hosts := w.d.alarms.hosts(diskChanged, c.VM); !hosts.Empty() {
			v.ChangedOn = w.d.memberNames(hosts)
			v.Note = fmt.Sprintf("its disk on %s was changed from dom0: holdfast keep-copy", list(v.ChangedOn))
			todo = append(todo, lowerFirst(w.d.describeAlarm(diskChanged, &c, hosts)))
		}
		if hosts := w.d.alarms.hosts(unmanagedDevice, c.VM); hosts.Has(c.Primary) {
			v.Note = "has a device that was attached outside Holdfast"
			urgent = append(urgent, lowerFirst(w.d.describeAlarm(unmanagedDevice, &c, hosts)))
			if s.Redundant {
				s.Redundant, s.Summary = false, fmt.Sprintf("%s %s.", v.Name, v.Note)
			}
		}
		if hosts := w.d.alarms.hosts(unmanagedDomain, c.VM); !hosts.Empty() {
			v.UnmanagedOn = w.d.memberNames(hosts)
			v.Note = "was started outside Holdfast on " + list(v.UnmanagedOn)
			urgent = append(urgent, lowerFirst(w.d.describeAlarm(unmanagedDomain, &c, hosts)))
			if s.Redundant {
				s.Redundant, s.Summary = false, fmt.Sprintf("%s %s.", v.Name, v.Note)
			}
		}
	}
	s.ToDo = slices.Concat(urgent, s.ToDo, todo)
}

func lowerFirst(text string) string { return strings.ToLower(text[:1]) + text[1:] }

// alarmEvery is how often a host looks for unmanaged domains, and publishes its alarms.
const alarmEvery = 2 * time.Second

// watchAlarms does that, and announces the alarms of all hosts, until the daemon ends.
func (d *Daemon) watchAlarms() {
	var scanned time.Time // for hot-plugged devices
	for {
		if d.cfg.Hypervisor != nil {
			if time.Since(scanned) >= hotplugEvery {
				d.findHotplugged()
				scanned = time.Now()
			}
			d.findUnmanaged()
			ctx, cancel := context.WithTimeout(d.ctx, alarmEvery) // the next scan must not wait for a majority
			d.publishAlarms(ctx)
			cancel()
		}
		d.call(d.announceAlarms)
		select {
		case <-time.After(alarmEvery):
		case <-d.ctx.Done():
			return
		}
	}
}
