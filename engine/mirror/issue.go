package mirror

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// writeSides returns the copies that a write to the extents of io goes to, and those that must finish first.
func (p *Primary) writeSides(io *model.IO) (to, need side) {
	add := func(s side, state CopyState) {
		switch {
		case state == InSync || state == Joined:
			to |= s
			need |= s
		case state == Copying && p.resync.clean(io.Extents(p.cfg.ExtentSectors)):
			to |= s
			if len(p.ops.order) >= maxUnacknowledged { // a slow copy slows the guest; what it is behind has an end
				need |= s
			}
		}
	}
	add(local, p.localState)
	add(remote, p.remoteState)
	if p.hold && len(p.ops.order) < maxUnacknowledged || planted.On(planted.AckLocal) && need&local != 0 {
		need &^= remote
	}
	return to, need
}

func (p *Primary) issueWrite(now model.Time, o *op, out *model.Effects) {
	o.busy, o.need = p.writeSides(&o.io)
	o.phase, o.started = phaseIssued, now
	p.touch(o)
	if o.io.FUA && p.hold {
		p.durable = true
	}
	p.askLocal(o, out)
	if o.busy&remote != 0 {
		p.lastSeq++
		o.seq, o.epoch, o.hold = p.lastSeq, p.epoch, p.hold
		if p.hold {
			p.held.add(&o.io)
		}
		if !p.remoteFailed {
			p.sendWrite(now, o, out)
		}
	} else {
		p.missed.note(&o.io)
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

// askLocal gives o to the local copy, if it is to do it.
func (p *Primary) askLocal(o *op, out *model.Effects) {
	switch {
	case o.busy&local == 0 || o.ahead:
	case p.localFailed:
		o.owed = true
	default:
		e := out.Add(model.EffectDisk, p.vm)
		e.ID, e.IO = o.id, o.io
		if o.kind == opStable && p.remoteState != InSync {
			e.Flags = model.FlagHold // this is the last copy, so its errors are the guest's to see
		}
	}
}

func (p *Primary) sendWrite(now model.Time, o *op, out *model.Effects) {
	o.went(now, p.cfg.Resend, 2*p.cfg.Resend)
	m := out.Send(model.MsgWrite, p.partner, p.vm)
	m.Gen, m.Session, m.Seq, m.IO, m.Epoch, m.ID = p.gen, p.session, o.seq, o.io, o.epoch, o.id
	m.Count = o.beyond
	if o.hold {
		m.Flags |= model.FlagHold
	}
}

// touch remembers that the extents of o changed after the present stamp.
func (p *Primary) touch(o *op) {
	if !o.io.FUA { // else it leaves nothing to flush
		p.disks.change(o.io.Disk)
	}
	first, last := p.cfg.intentOf(&o.io, o.beyond)
	for x := first; x <= last; x++ {
		p.stamps[x] = p.stamp
		p.marked.Set(x)
	}
	if x := p.compare.extent; first <= x && x <= last {
		p.compare.void = true
	}
}

func (p *Primary) issueFlush(now model.Time, o *op, out *model.Effects) {
	o.phase, o.started, o.changes = phaseIssued, now, p.disks.changes
	sides := func(s side, state CopyState) {
		if state == InSync || state == Joined || state == Copying && o.kind == opStable {
			o.busy |= s
		}
	}
	sides(local, p.localState)
	sides(remote, p.remoteState)
	if p.hold && o.kind == opGuest {
		p.durable = true // the checkpoint carries it
		o.busy &^= remote
	}
	if planted.On(planted.FlushLocalOnly) && o.kind == opGuest {
		o.busy &^= remote
	}
	o.need = o.busy
	p.askLocal(o, out)
	if o.busy&remote != 0 {
		if o.seq = p.lastSeq; o.earlierEpochs {
			o.seq, o.changes = p.openEpoch.seq, 0
		}
		if !p.remoteFailed {
			p.sendFlush(now, o, out)
		}
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

func (p *Primary) sendFlush(now model.Time, o *op, out *model.Effects) {
	o.went(now, p.cfg.Resend, 2*p.cfg.Resend)
	m := out.Send(model.MsgFlush, p.partner, p.vm)
	m.Gen, m.Session, m.Seq, m.ID, m.IO.Disk = p.gen, p.session, o.seq, o.id, o.io.Disk
}

func (p *Primary) issueRead(now model.Time, o *op, out *model.Effects) {
	o.started = now
	remoteReads := p.remoteState == InSync && !p.hold // a holding replica lags behind
	switch {
	case p.localState == InSync && !p.localFailed && !o.repair:
		o.phase, o.busy, o.need = phaseIssued, local, local
		p.askLocal(o, out)
	case remoteReads && !p.remoteFailed:
		o.phase, o.busy, o.need = phaseIssued, remote, remote
		p.sendRead(now, o, out)
	default:
		o.phase, o.busy, o.need = phaseStuck, 0, 0
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

func (p *Primary) sendRead(now model.Time, o *op, out *model.Effects) {
	o.went(now, p.cfg.Resend, 2*p.cfg.Resend)
	m := out.Send(model.MsgRead, p.partner, p.vm)
	m.Gen, m.Session, m.ID, m.IO = p.gen, p.session, o.id, o.io
}
