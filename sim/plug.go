package sim

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/sim/guest"
)

// plug holds a guest's network output as the kernel's sch_plug does (net/sched/sch_plug.c in Linux). It knows no
// epochs: it counts packets, and remembers one mark. A second mark before a release forgets how many packets came
// before the first. The release then lets as many go, oldest first, as came between the two. As many as are forgotten
// stay behind for good. With twoMarks it remembers one more, and a release is for the older one.
type plug struct {
	twoMarks bool

	passing bool
	asked   bool // the engine knows that output waits
	queue   []output
	current int   // packets that came since the newest mark
	marks   []int // for each mark, oldest first, the packets that came between the mark before and it

	markedAt model.Time // of the newest barrier, on the host's clock
	lease    outputLease
}

// output is one packet in a plug. epoch is the first mark that was set behind it (for checks); 0: none yet.
type output struct {
	pkt   guest.Packet
	epoch model.Epoch
	at    model.Time
}

func (g *plug) reset() { *g = plug{twoMarks: g.twoMarks, queue: g.queue[:0], marks: g.marks[:0]} }

// block is the kernel's one command for both: a plug that passes holds from now on, and one that holds gets a mark.
func (g *plug) block() {
	if len(g.marks) == 2 || !g.twoMarks {
		g.count() // forgotten
	}
	if !g.passing {
		g.marks = append(g.marks, g.current)
	}
	g.current, g.passing, g.asked = 0, false, false
}

// unplug lets everything pass, and forgets all counts.
func (g *plug) unplug() { g.passing, g.asked, g.current, g.marks = true, false, 0, g.marks[:0] }

// take holds a packet.
func (g *plug) take(o output) {
	g.queue = append(g.queue, o)
	g.current++
}

// count returns how many packets a release lets go now.
func (g *plug) count() int {
	if len(g.marks) == 0 {
		return 0
	}
	n := g.marks[0]
	g.marks = slices.Delete(g.marks, 0, 1)
	return n
}

// mark makes everything so far belong to epoch or an earlier one.
func (g *plug) mark(epoch model.Epoch) {
	for i := len(g.queue) - 1; i >= 0 && g.queue[i].epoch == 0; i-- {
		g.queue[i].epoch = epoch
	}
	g.block()
}

// dropOutput drops what waits, marks included: a new plug takes the place of the old one.
func (p *place) dropOutput() {
	p.plug.reset()
}

// askOutput tells the engine, once until the next mark, that output waits.
func (p *place) askOutput() {
	if p.plug.asked || len(p.plug.queue) == 0 && !p.leaseInForce() || p.m.node == nil || p.inst.voided != p.m.incarnation {
		return
	}
	p.plug.asked = true
	ev := p.w.add(p.w.now, classDevice, p.m.id, evGuest)
	ev.vm, ev.incarnation, ev.id = p.vm.id, p.m.incarnation, uint64(model.EventOutput)
	ev.gen, ev.flags, ev.io = 0, 0, model.IO{}
}

// output takes a packet from the guest.
func (p *place) output(pkt *guest.Packet) {
	g := &p.plug
	if g.passing || p.w.sabotage.LeakOutput {
		p.w.monitor.released(p, 0)
		p.leave(pkt)
		return
	}
	if p.leaseInForce() {
		p.passLeased(pkt)
		return
	}
	g.take(output{pkt: *pkt, at: p.w.now})
	p.askOutput()
}

// release lets go what the oldest mark covers, by the plug's count.
func (p *place) release() {
	p.letGo(p.plug.count())
}

// pass lets everything go, what waits first.
func (p *place) pass() {
	g := &p.plug
	for i := range g.queue {
		g.queue[i].epoch = 0 // nobody acknowledged it: the log has to allow it
	}
	g.unplug()
	g.lease = outputLease{}
	p.letGo(len(g.queue))
}

// letGo sends the n oldest packets on their way.
func (p *place) letGo(n int) {
	g := &p.plug
	for i := range g.queue[:n] {
		o := &g.queue[i]
		p.w.monitor.released(p, o.epoch)
		p.w.tape.delayed(p.w.now.Sub(o.at))
		p.leave(&o.pkt)
	}
	g.queue = append(g.queue[:0], g.queue[n:]...)
}
