package sim

import (
	"time"

	"holdfast/engine/model"
	"holdfast/sim/guest"
)

// outputLease lets packets skip a plug. It belongs to the host's kernel, so it outlives the daemon. Its times are on the host's clock.
type outputLease struct {
	grantor      model.NodeID
	renewAt, end model.Time
	checkpointed bool // the guest was captured since the grant (for checks)
}

// leaseDriftPPM is the error of a clock's rate up to which a lease is safe.
const leaseDriftPPM = 110_000

func (p *place) leaseInForce() bool {
	return p.plug.lease.grantor != model.NoNode && p.m.time() < p.plug.lease.end
}

// takeLease performs an EffectLease.
func (p *place) takeLease(e *model.Effect) {
	g, length := &p.plug, time.Duration(e.Count)*time.Microsecond
	g.lease = outputLease{grantor: e.Node, renewAt: g.markedAt.Add(length / 2), end: g.markedAt.Add(length)}
	if !p.leaseInForce() {
		return
	}
	for i := range g.queue {
		p.w.tape.delayed(p.w.now.Sub(g.queue[i].at))
		p.passLeased(&g.queue[i].pkt)
	}
	g.queue, g.current = g.queue[:0], 0
}

func (p *place) passLeased(pkt *guest.Packet) {
	p.w.monitor.releasedByLease(p)
	p.leave(pkt)
	if p.m.time() >= p.plug.lease.renewAt {
		p.askOutput()
	}
}

// releasedByLease checks that the host which has granted a lease neither runs the VM (R2), nor could continue it from a checkpoint (R1).
func (o *monitor) releasedByLease(p *place) {
	grantor := o.w.nodes[p.plug.lease.grantor]
	other := grantor.place(p.vm.id)
	clocksHeld := !p.m.clock.faulty && !grantor.clock.faulty
	switch {
	case p.plug.lease.checkpointed:
		o.breaks("R1", p, "output leaves under a lease after a checkpoint")
	case other.inst.present && clocksHeld:
		o.breaks("R2", p, "output of generation %v leaves under a lease; generation %v is on %s", p.inst.gen, other.inst.gen, grantor.name)
	}
}

// startingAfterLease checks that no instance could still speak under a lease of the host that starts the VM (R2). A guest that waits for
// its disk happens to be silent, which must not hide that.
func (o *monitor) startingAfterLease(p *place, gen model.Gen) {
	for _, m := range o.w.nodes {
		if m == nil || !m.powered || m.clock.faulty || p.m.clock.faulty {
			continue
		}
		if old := m.vms[p.vm.id]; old != nil && old.inst.present && old.plug.lease.grantor == p.m.id && old.leaseInForce() {
			o.breaks("R2", p, "generation %v is started while the instance on %s has a lease", gen, m.name)
		}
	}
}
