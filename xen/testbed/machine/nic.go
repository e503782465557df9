package machine

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"holdfast/sim/guest"
	"holdfast/xen/hypervisor"
)

// plug is the output buffer of package plug. Like sch_plug it only counts packets. Hold forgets the counts, so that as many packets
// stay behind until everything passes.
type plug struct {
	passing, shut bool
	queue         []guest.Packet
	current       int       // packets since the newest mark
	marked        []int     // packets of each marked epoch, oldest first
	leaseEnd      time.Time // zero: there is no lease, not even one that has run out
	sent          bool
}

// nic is what the host's kernel has of a guest's network interface. It outlives the daemon.
type nic struct {
	plug      *plug // nil: output passes
	hasOutput bool
	waiter    func() // for the next packet

	led, tell, hear hypervisor.Tunnel
	alert           bool
	said            [][]byte       // replies since the last checkpoint
	heard           []guest.Packet // requests to the running guest, on its twin
	older           int            // how many of those came before the last checkpoint
}

// insertPlug leaves a plug of an earlier daemon as it is.
func (n *nic) insertPlug() {
	if n.plug == nil {
		n.plug = &plug{}
	}
	n.hasOutput, n.waiter, n.plug.leaseEnd = false, nil, time.Time{}
}

func (n *nic) ring() {
	if n.hasOutput = true; n.waiter != nil {
		go n.waiter()
		n.waiter = nil
	}
}

func (n *nic) endLease() {
	if n.plug.sent {
		n.ring()
	}
	n.plug.leaseEnd, n.plug.sent = time.Time{}, false
}

// transmit takes a packet from the guest.
func (d *domain) transmit(p *guest.Packet) {
	if d.isolated {
		return
	}
	n := &d.nic
	if n.plug != nil && !n.plug.leaseEnd.IsZero() {
		n.plug.sent = true
	} else {
		n.ring()
	}
	if n.tell != (hypervisor.Tunnel{}) && p.Kind == guest.Reply {
		frame, _ := binary.Append(nil, binary.LittleEndian, p) // it has a fixed size
		n.said = append(n.said, frame)
	}
	switch {
	case n.plug == nil || n.plug.passing || time.Now().Before(n.plug.leaseEnd):
		d.emit(p)
	case !n.plug.shut:
		n.plug.queue = append(n.plug.queue, *p)
		n.plug.current++
	}
}

// release lets the oldest packets out of the plug.
func (d *domain) release(count int) {
	p := d.nic.plug
	for i := range p.queue[:count] {
		d.emit(&p.queue[i])
	}
	p.queue = slices.Delete(p.queue, 0, count)
}

func (d *domain) emit(p *guest.Packet) {
	if d.reachSwitch() {
		d.m.lan.toClient(d.vm, *p)
	}
}

// reachSwitch sends a frame, through the tunnel if there is one. It reports whether that arrives at the switch, which then learns the port.
func (d *domain) reachSwitch() bool {
	exit := d.m
	if d.nic.led != (hypervisor.Tunnel{}) {
		exit = d.m.lan.otherEnd(d.nic.led, func(m *Machine) hypervisor.Tunnel { return m.carried[d.vm] })
	}
	if exit == nil || !exit.sendsToLAN() {
		return false
	}
	d.vm.port = exit
	return true
}

// receive takes a client's packet from the switch: for a guest here, for one whose traffic this host carries, or for a twin that listens.
func (m *Machine) receive(v *vm, p *guest.Packet) {
	d := m.domains[v]
	if far := m.lan.otherEnd(m.carried[v], func(m *Machine) hypervisor.Tunnel { return m.nicOf(v).led }); far != nil {
		far.domains[v].receive(p)
	} else if d != nil && d.started && d.nic.led == (hypervisor.Tunnel{}) {
		d.receive(p)
	} else if d != nil && d.nic.alert {
		d.nic.overhear(p)
	}
}

func (m *Machine) nicOf(v *vm) *nic {
	if d := m.domains[v]; d != nil {
		return &d.nic
	}
	return &nic{}
}

// receive gives a packet to the guest, and a copy to its twin's host.
func (d *domain) receive(p *guest.Packet) {
	if other := d.m.lan.otherEnd(d.nic.tell, func(m *Machine) hypervisor.Tunnel { return m.nicOf(d.vm).hear }); other != nil {
		other.nicOf(d.vm).overhear(p)
	}
	d.deliver(p)
}

func (n *nic) overhear(p *guest.Packet) {
	if p.Kind == guest.Request {
		n.heard = append(n.heard, *p)
	}
}

// nicHandle is a process's hypervisor.NIC. Like package plug, it knows only what it has itself told the kernel.
type nicHandle struct {
	domainHandle
	passing bool
}

// command gives the plug a command, unless it is shut or gone.
func (c *nicHandle) command(do func(*plug)) error {
	return c.p.call(func() error {
		if p := c.d.nic.plug; p != nil && !p.shut {
			do(p)
		}
		return nil
	})
}

// configure changes the NIC. That of a destroyed domain is connected to nothing.
func (c *nicHandle) configure(do func(*nic)) error {
	return c.p.call(func() error {
		do(&c.d.nic)
		return nil
	})
}

func (c *nicHandle) Hold() error {
	return c.command(func(p *plug) {
		c.d.nic.endLease()
		c.passing, p.passing, p.current, p.marked = false, false, 0, nil
	})
}

func (c *nicHandle) Mark() error {
	var full error
	err := c.command(func(p *plug) {
		if len(p.marked) == c.Marks() {
			full = errors.New("the plug has no room for another mark")
		} else if !c.passing {
			p.passing, p.current, p.marked = false, 0, append(p.marked, p.current)
		}
	})
	if err != nil {
		return err
	}
	return full
}

func (c *nicHandle) Marks() int { return 2 }

func (c *nicHandle) Release() error {
	return c.command(func(p *plug) {
		if len(p.marked) > 0 {
			c.d.release(p.marked[0])
			p.marked = p.marked[1:]
		}
	})
}

func (c *nicHandle) Pass() error {
	return c.command(func(p *plug) {
		c.d.release(len(p.queue))
		c.passing, *p = true, plug{passing: true}
	})
}

func (c *nicHandle) Lease(until time.Time) error {
	return c.command(func(p *plug) {
		if !time.Now().Before(until) {
			c.d.nic.endLease()
			return
		}
		c.d.release(p.current)
		p.leaseEnd, p.current = until, 0
	})
}

func (c *nicHandle) Sent() (sent bool) {
	c.local(func(n *nic) {
		if n.plug != nil {
			sent, n.plug.sent = n.plug.sent, false
		}
	})
	return sent
}

func (c *nicHandle) Drop() error { return c.command(func(p *plug) { c.passing, *p = false, plug{} }) }
func (c *nicHandle) Shut() error { return c.command(func(p *plug) { *p = plug{shut: true} }) }

func (c *nicHandle) Remove() error                  { return c.configure(func(n *nic) { *n = nic{} }) }
func (c *nicHandle) Lead(t hypervisor.Tunnel) error { return c.configure(func(n *nic) { n.led = t }) }
func (c *nicHandle) Back() error                    { return c.Lead(hypervisor.Tunnel{}) }
func (c *nicHandle) Tell(t hypervisor.Tunnel) error { return c.configure(func(n *nic) { n.tell = t }) }
func (c *nicHandle) Alert(on bool) error            { return c.configure(func(n *nic) { n.alert = on }) }
func (c *nicHandle) Announce() error                { return c.set(func() { c.d.reachSwitch() }) }

func (c *nicHandle) Hear(t hypervisor.Tunnel) error {
	return c.configure(func(n *nic) {
		if n.hear = t; t == (hypervisor.Tunnel{}) {
			n.heard, n.older = nil, 0
		}
	})
}

// local is a call that only touches the daemon's own memory, and so never waits.
func (c *nicHandle) local(do func(*nic)) {
	c.p.m.lan.mu.Lock()
	defer c.p.m.lan.mu.Unlock()
	if c.p.ctx.Err() == nil {
		do(&c.d.nic)
	}
}

func (c *nicHandle) HasOutput(then func()) (hasOutput bool) {
	c.local(func(n *nic) {
		if hasOutput, n.hasOutput = n.hasOutput, false; !hasOutput {
			n.waiter = then
		}
	})
	return hasOutput
}

func (c *nicHandle) Forget() {
	c.local(func(n *nic) {
		n.heard = slices.Delete(n.heard, 0, n.older)
		n.older = len(n.heard)
	})
}

func (c *nicHandle) Said() (said [][]byte) {
	c.local(func(n *nic) { said, n.said = n.said, nil })
	return said
}

func (c *nicHandle) Repeat(_ context.Context, said [][]byte) (requests int, err error) {
	err = c.call(func() error {
		for _, frame := range said {
			var reply guest.Packet
			if _, err := binary.Decode(frame, binary.LittleEndian, &reply); err != nil {
				return err
			}
			c.d.transmit(&reply)
		}
		n := &c.d.nic
		for i := range n.heard {
			c.d.deliver(&n.heard[i])
		}
		requests, n.heard, n.older, n.alert = len(n.heard), nil, 0, false
		return nil
	})
	return requests, err
}
