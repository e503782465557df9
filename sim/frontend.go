package sim

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/sim/disk"
	"holdfast/sim/guest"
)

// deliver hands the guest a packet from outside.
func (p *place) deliver(pkt *guest.Packet) {
	if !p.inst.present || p.inst.booting || p.inst.machine == nil || p.inst.machine.CPU().Hung || !p.m.alive() {
		return
	}
	if p.inst.suspended {
		if len(p.inst.waiting) < 64 {
			p.inst.waiting = append(p.inst.waiting, *pkt)
		}
		return
	}
	p.w.guestOut.Reset()
	p.inst.machine.SetTime(p.guestTime())
	p.inst.machine.Deliver(pkt, &p.w.guestOut)
	p.takeOut()
}

func (p *place) deliverWaiting() {
	for i := 0; i < len(p.inst.waiting) && !p.inst.suspended; i++ {
		p.deliver(&p.inst.waiting[i])
	}
	p.inst.waiting = p.inst.waiting[:0]
}

// takeOut takes what the guest wants done.
func (p *place) takeOut() {
	out := &p.w.guestOut
	for i := range out.Packets {
		p.output(&out.Packets[i])
	}
	for i := range out.Requests {
		r := &out.Requests[i]
		c := &call{io: r.IO, at: p.w.now}
		if r.IO.Op == model.OpWrite {
			// The daemon's rule: a guest that was told of no cache gets none.
			c.io.FUA = c.io.FUA || p.vm.spec.WriteThrough && !p.w.sabotage.CacheWriteThrough
			c.att = p.w.grab()
			c.att.sectors = append(c.att.sectors, r.Data...)
		}
		p.w.monitor.asked(p, c)
		p.inst.calls = append(p.inst.calls, c)
	}
	asks := len(out.Requests) > 0
	out.Reset()
	if asks {
		p.askAll()
	}
}

// answer gives the guest the answer to a request that it waits for.
func (p *place) answer(a *completion) {
	defer p.w.drop(a.data)
	c := a.call
	i := slices.Index(p.inst.calls, c)
	if i < 0 {
		return // a fault struck while it had an earlier answer
	}
	p.w.monitor.completed(p, c, a.failed)
	p.w.drop(c.att)
	p.inst.calls = slices.Delete(p.inst.calls, i, i+1)
	p.answerGuest(c.io.ID, !a.failed, a.data)
}

// hang makes the guest hang, or lets it go on with what its devices have for it.
func (p *place) hang(on bool) {
	if p.inst.machine == nil || p.inst.machine.CPU().Hung == on {
		return
	}
	p.inst.machine.SetHung(on)
	p.inst.turned = p.w.now
	p.probeLater()
	unseen := p.inst.unseen
	p.inst.unseen = nil
	for i := range unseen {
		p.answer(&unseen[i])
	}
}

// probeLater lets the hypervisor's watchdog find out, after its time, whether the guest responds.
func (p *place) probeLater() {
	ev := p.w.after(probeTime, classDevice, p.m.id, evProbe)
	ev.vm, ev.incarnation = p.vm.id, p.inst.incarnation
}

// probe tells the engine whether the guest responds.
func (p *place) probe() {
	if !p.m.powered || p.inst.machine == nil {
		return
	}
	if p.m.frozen { // the watchdog goes on when the host does
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evProbe)
		ev.vm, ev.incarnation = p.vm.id, p.inst.incarnation
		return
	}
	ev := model.Event{Kind: model.EventResponding, VM: p.vm.id, Gen: p.inst.gen}
	if !p.inst.machine.CPU().Hung {
		ev.Flags = model.FlagOn
	}
	p.m.tell(&ev)
}

func (p *place) answerGuest(id uint64, ok bool, data *attachment) {
	var sectors []disk.Sector
	if data != nil {
		sectors = data.sectors
	}
	p.w.guestOut.Reset()
	p.inst.machine.SetTime(p.guestTime())
	p.inst.machine.DiskDone(id, ok, sectors, &p.w.guestOut)
	p.takeOut()
	if p.w.tape.booting(p) && p.inst.machine.Serving() {
		p.w.tape.instance(p)
	}
}
