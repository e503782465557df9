package sim

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/sim/disk"
)

// The daemon's side of a guest's disk. It follows the rules of package runner, as real daemons do:
//
//	call ──► gate ──► pending: pieces ──► engine ──► complete ──► answer

// maxPiece is the most sectors that the engine hears of at once. A guest asks for up to 16, so large requests have three pieces.
const maxPiece = 6

// request is what an incarnation of the daemon has of a call. It outlives a guest that crashes: until the daemon hears of that it
// completes the guest's writes, and they belong to the VM's disk as any other.
type request struct {
	call *call
	data *attachment // of a write, or what has been read so far
}

// askAll gives this incarnation of the daemon the calls that it does not have yet.
func (p *place) askAll() {
	if p.m.node == nil {
		return // the next incarnation gets them
	}
	for _, c := range p.inst.calls {
		if c.asked {
			continue
		}
		if c.asked = true; !p.gate.Hold(c) {
			p.accept(c)
		}
	}
	p.issue()
}

// openGate lets the calls through that the guest made after a capture.
func (p *place) openGate() {
	for _, c := range p.gate.Open() {
		p.accept(c)
	}
	p.issue()
}

// accept splits a call into pieces.
func (p *place) accept(c *call) {
	r := request{call: c, data: c.att.share()}
	switch c.io.Op {
	case model.OpRead:
		r.data = p.w.grab()
		r.data.sectors = append(r.data.sectors, make([]disk.Sector, c.io.Count)...)
	case model.OpWrite:
		oldest := p.m.node.Oldest(p.vm.id)
		p.writes.Trim(oldest)
		p.extents.Trim(oldest)
	}
	p.pending.Add(runner.Transfer{
		Op: c.io.Op, FUA: c.io.FUA, Sectors: uint64(c.io.Count), MaxPiece: maxPiece,
		Locate: func(offset uint64) (uint64, uint64) { return c.io.Sector + offset, diskSectors },
	}, r)
}

// issue tells the engine of the pieces that it has not heard of.
func (p *place) issue() {
	for io, ok := p.pending.Next(); ok; io, ok = p.pending.Next() {
		ev := p.w.add(p.w.now, classDevice, p.m.id, evGuest)
		ev.vm, ev.incarnation, ev.id, ev.io = p.vm.id, p.m.incarnation, uint64(model.EventRequest), io
		ev.gen, ev.flags = 0, 0
		if _, piece := p.pending.Find(io.ID); io.Op == model.OpWrite && piece.Index == 0 {
			p.w.stage(StageWriteIssued, p)
		}
	}
}

// dataOf returns the data of the piece io of a write. The operation op stands for it from the first effect that names it:
// the engine may ask for the data long after the piece is complete.
func (p *place) dataOf(op uint64, io *model.IO) *attachment {
	if att := p.writes.Get(0, op); att != nil {
		return att
	}
	att := p.written(io)
	if att == nil {
		p.w.violation("crash", p.vm.id, fmt.Sprintf("%s: the data of the guest's write %d, operation %d, is gone", p.m.name, io.ID, op))
		return nil
	}
	p.keep(&p.writes, 0, op, att)
	return att
}

// written returns the data of a piece that is not complete, with a reference of its own, or nil.
func (p *place) written(io *model.IO) *attachment {
	r, piece := p.pending.Find(io.ID)
	if r == nil || piece.IO != *io {
		return nil
	}
	att := p.w.grab()
	att.sectors, att.at = append(att.sectors, r.Payload.data.sectors[piece.Offset:][:io.Count]...), r.Payload.call.at
	return att
}

// keep puts data into a cache, which takes the reference over.
func (p *place) keep(cache *payloads, session, id uint64, att *attachment) {
	cache.Put(session, id, att, 1, p.w.now)
}

// complete takes the outcome of a piece. After the last one the guest has its answer; one that hangs gets it when it goes on.
func (p *place) complete(e *model.Effect) {
	read := p.answers.Take(0, e.ID)
	defer p.w.drop(read)
	r, piece := p.pending.Find(e.IO.ID)
	if r == nil {
		return
	}
	c, data, failed := r.Payload.call, r.Payload.data, e.Flags.Has(model.FlagError)
	switch {
	case c.io.Op == model.OpWrite:
		p.noteWritten(c, piece, data, failed)
	case c.io.Op == model.OpRead && !failed:
		copy(data.sectors[piece.Offset:], read.sectors)
	}
	if !p.pending.Complete(e.IO.ID, failed) {
		return
	}
	switch answer := (completion{call: c, failed: r.Failed(), data: data}); {
	case !slices.Contains(p.inst.calls, c): // its guest has crashed
		p.w.drop(data)
	case p.inst.machine.CPU().Hung:
		p.inst.unseen = append(p.inst.unseen, answer)
	default:
		p.answer(&answer)
	}
}

// noteWritten tells the monitor that a piece is completed, the first time. One that failed may be asked for again, and succeed.
func (p *place) noteWritten(c *call, piece *runner.Piece, data *attachment, failed bool) {
	if bit := uint8(1) << piece.Index; c.done&bit == 0 {
		p.w.monitor.points[p.vm.id].completed(p.w, p, piece.IO.Sector, data.sectors[piece.Offset:][:piece.IO.Count], failed)
		if !failed {
			c.done |= bit
		}
	}
}

// dropRequests forgets the requests that the daemon has.
func (p *place) dropRequests() {
	p.gate.Open()
	for _, r := range p.pending.Clear() {
		p.w.drop(r.Payload.data)
	}
	p.dropUnseen()
	for _, c := range p.inst.calls {
		c.asked = false
	}
}

// dropUnseen forgets the answers that a guest which hangs has not seen. The daemon is asked for those calls again.
func (p *place) dropUnseen() {
	for _, a := range p.inst.unseen {
		p.w.drop(a.data)
		a.call.asked = false
	}
	p.inst.unseen = p.inst.unseen[:0]
}
