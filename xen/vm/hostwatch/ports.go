package hostwatch

import (
	"cmp"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// checkInterval is how often a component is checked while nothing happens.
const checkInterval = 10 * time.Second

// Ports keeps the ports of a host's bridges attached, and reports those of guests that are not, or that would bypass their network buffer.
type Ports struct {
	Node   *node.Node
	Events *events.Log
	Sensor *health.Sensor
	Keeper hypervisor.PortKeeper

	BufferSensor *health.Sensor

	detached map[string]bool // in the last check
	bypassed []model.VMID    // likewise
}

// Run returns when the node ends.
func (p *Ports) Run() {
	n := p.Node
	for {
		changed := p.check()
		if len(p.detached) == 0 {
			select {
			case <-changed:
			case <-time.After(checkInterval - n.Uptime()%checkInterval): // together with the daemon's other timers
				continue
			case <-n.Context().Done():
			}
		}
		if !n.Tick(node.PollInterval) {
			return
		}
	}
}

func (p *Ports) check() (changed <-chan struct{}) {
	n := p.Node
	result, err := p.Keeper.RepairPorts()
	if err != nil {
		n.Log().Error("cannot repair the ports of bridges", "error", err)
	}
	if len(result.Attached) > 0 {
		n.Post(func() { p.Events.Say(events.PortsAttached, "", n.SelfName(), events.List(result.Attached)) })
	}
	before := p.detached
	p.detached = map[string]bool{}
	var faults []health.Fault
	for _, port := range result.Detached {
		if p.detached[port.Name] = true; !before[port.Name] {
			continue // it may be on its way to another bridge
		}
		var vm model.VMID
		if n.Do(func() { vm = cmp.Or(port.VM, n.FindVM(port.Guest)) }) == nil && vm != 0 {
			faults = append(faults, health.Fault{Name: port.Name, VMs: []model.VMID{vm}, Cause: port.Cause, Advice: port.Advice})
		}
	}
	if result.SwitchFailure != nil {
		n.Log().Warn("ovs-vswitchd does not answer", "error", result.SwitchFailure)
		faults = append(faults, health.Fault{
			Name: "Open vSwitch", Uncertain: true, Cause: "ovs-vswitchd does not answer",
			Advice: "Restart Open vSwitch there. If it is no longer used, restart holdfastd.",
		})
	}
	if result.Checked {
		p.Sensor.Report(faults...)
	}
	p.checkBuffers(result.Bypass)
	return result.Changed
}
