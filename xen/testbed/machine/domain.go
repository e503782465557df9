package machine

import (
	"errors"
	"fmt"

	"holdfast/sim/guest"
	"holdfast/xen/hypervisor"
)

// inboxSize is how many packets wait for a guest that is suspended or paused. More are dropped.
const inboxSize = 64

// domain is one instance of a VM, or a twin.
type domain struct {
	m          *Machine
	vm         *vm
	remembered *hypervisor.Memory // nil: no daemon has made it or taken it in

	guest  *guest.Machine
	out    guest.Out
	inbox  []guest.Packet
	memory memory
	disk   frontend
	nic    nic

	isolated   bool // it has no NIC, as in a recovery test: it is not the VM, and crashes if it finds anything wrong
	loaded     bool // it is a twin that has been given a checkpoint
	started    bool
	bootDue    bool // its boot time is over
	suspending bool // it finishes the disk request under way, and begins nothing else
	suspended  bool
	paused     bool
	ending     hypervisor.Ending
	gone       bool

	modelExited bool // see KillDeviceModel
}

// createDomain replaces the VM's domain on this host with a new, paused one.
func (m *Machine) createDomain(name string) (*domain, error) {
	v, err := m.lan.find(name)
	if err != nil {
		return nil, err
	}
	if m.off {
		return nil, fmt.Errorf("%s has no power", m.name)
	}
	d := &domain{m: m, vm: v}
	if d.guest, err = guest.NewMachine(v.config); err != nil {
		return nil, err
	}
	d.memory = newMemory(d.guest, v.spec.Memory)
	if old := m.domains[v]; old != nil {
		old.destroy()
	}
	m.domains[v] = d
	return d, nil
}

// live reports whether the guest was started and has not ended.
func (d *domain) live() bool { return d.started && d.ending == hypervisor.Alive }

// executes reports whether its processors run.
func (d *domain) executes() bool {
	return d.live() && !d.suspending && !d.suspended && !d.paused && !d.modelExited && d.m.alive()
}

// responds reports whether its system is up and does not hang.
func (d *domain) responds() bool { return d.guest.CPU().Boot != 0 && !d.guest.CPU().Hung }

// run starts the guest, or lets it continue.
func (d *domain) run() error {
	if d.ending != hypervisor.Alive {
		return fmt.Errorf("%w: it has ended", hypervisor.ErrBroken)
	}
	if !d.started {
		d.start()
	}
	d.suspended, d.paused = false, false
	d.advance()
	return nil
}

func (d *domain) start() {
	d.started = true
	serve := d.serveDisk
	if d.vm.shared != nil {
		serve = d.serveSharedDisk
		d.takeSharedDisk()
	}
	if d.vm.config.Service.OnDisk() {
		d.disk.queue = append(d.disk.queue, d.scanRequest())
		d.m.lan.disks.Go(serve)
	}
	if d.loaded {
		d.vm.counts.Resumes++
		d.check() // before its first step covers the traces
		d.guest.Pending(&d.out)
		d.takeOutput()
	}
	if d.guest.CPU().Boot == 0 { // also from a checkpoint that was taken before its system came up
		d.m.lan.after(bootTime, func() {
			d.bootDue = true
			d.advance()
		})
	}
}

// advance lets the guest handle everything that waits for it, if it executes.
func (d *domain) advance() {
	if !d.executes() {
		return
	}
	if d.bootDue {
		d.bootDue = false
		d.vm.incarnations++
		if !d.isolated {
			d.vm.counts.Boots++
		}
		d.step(func() { d.guest.Boot(d.vm.incarnations, &d.out) })
	}
	if d.responds() {
		for _, r := range d.disk.done {
			d.step(func() { d.guest.DiskDone(r.io.ID, r.err == nil, r.sectors(), &d.out) })
		}
		d.disk.done = nil
		for i := range d.inbox {
			d.step(func() { d.guest.Deliver(&d.inbox[i], &d.out) })
		}
	}
	d.inbox = d.inbox[:0]
	if len(d.disk.queue) > 0 {
		d.m.changed.Broadcast()
	}
}

// step gives the guest one input.
func (d *domain) step(input func()) {
	d.guest.SetTime(uint64(d.m.lan.Now()))
	input()
	d.check()
	d.takeOutput()
}

// check reports what the guest finds wrong with itself.
func (d *domain) check() {
	switch err := d.guest.Check(); {
	case err == nil:
	case errors.Is(err, guest.ErrMixed) || errors.Is(err, guest.ErrTime):
		d.report("R3", err.Error())
	default:
		d.report("R6", err.Error())
	}
}

func (d *domain) report(rule, text string) {
	if d.isolated {
		d.end(hypervisor.Crashed)
		return
	}
	d.m.lan.report(Violation{VM: d.vm.spec.Name, Rule: rule, Text: fmt.Sprintf("%s on %s: %s", d.vm.spec.Name, d.m.name, text)})
}

// takeOutput hands the guest's packets to its NIC, and its requests to its disk.
func (d *domain) takeOutput() {
	for i := range d.out.Packets {
		d.transmit(&d.out.Packets[i])
	}
	for i := range d.out.Requests {
		r := newRequest(&d.out.Requests[i])
		if spec := &d.vm.spec; spec.Recovery != "" || spec.Covered {
			r.scramble()
		}
		d.disk.queue = append(d.disk.queue, r)
	}
	d.out.Reset()
}

// deliver gives the guest a packet.
func (d *domain) deliver(p *guest.Packet) {
	if d.live() && !d.isolated && len(d.inbox) < inboxSize {
		d.inbox = append(d.inbox, *p)
		d.advance()
	}
}

// end stops the guest for good, and tells the daemon. The domain stays until it is destroyed.
func (d *domain) end(how hypervisor.Ending) {
	if d.ending != hypervisor.Alive {
		return
	}
	d.ending = how
	d.disk.disconnect()
	d.m.changed.Broadcast()
	if p := d.m.process; p != nil {
		for _, watcher := range p.watchers {
			go watcher()
		}
	}
}

// destroy removes the domain, with the output that waits in its plug.
func (d *domain) destroy() {
	if d.gone {
		return
	}
	d.end(hypervisor.Crashed)
	d.gone, d.nic = true, nic{}
	delete(d.m.domains, d.vm)
}
