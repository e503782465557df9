package sim

import (
	"time"

	"holdfast/engine/model"
)

const (
	// restSize is what may lack when the guest is stopped: to stage it takes 20 ms.
	restSize = 16 << 20
	// firstPart is what goes to the other home of a guest whose memory has no stated size.
	firstPart = 64 << 10
)

// precopy is the copy of a guest's memory that is made while it runs.
type precopy struct {
	session uint64     // 0: there is none
	number  uint64     // higher for a later one
	since   model.Time // what the guest changed after it lacks: the beginning of the last round, or the last capture
	round   int64      // bytes of the last round
	halved  bool       // half of the memory is there, and that was said
}

// startCopy begins the first copy.
func (p *place) startCopy(e *model.Effect) {
	size := max(p.memory(), firstPart)
	p.copy = precopy{session: e.Session, number: p.w.nextIncarnation(), since: p.w.now, round: size}
	p.flow(e.Node, p.m.node.StreamWay(e.Node, e.Link), e.Session, 0, size)
}

// stopCopy ends it.
func (p *place) stopCopy(session uint64) {
	if p.copy.session == session {
		p.stopStreams()
	}
}

// stopStreams ends what is on its way, and forgets what the other home has.
func (p *place) stopStreams() { p.copy, p.stream.incarnation = precopy{}, 0 }

// halfCopied says, once in each first copy, that half of the memory is there.
func (p *place) halfCopied() bool {
	if p.copy.halved || p.stream.left > p.copy.round/2 {
		return false
	}
	p.copy.halved = true
	p.w.stage(StageMemoryHalf, p)
	return true
}

// endRound begins another round, unless so little lacks that the guest can be stopped for it. Nor is there another one if it
// changes its memory about as fast as that is copied.
func (p *place) endRound() {
	lacks := p.changed()
	if lacks <= restSize || lacks > p.copy.round/4*3 {
		p.m.tell(&model.Event{Kind: model.EventPrecopied, VM: p.vm.id, ID: p.copy.session})
		return
	}
	p.copy.since, p.copy.round = p.w.now, lacks
	p.flow(p.stream.to, p.stream.link, p.copy.session, 0, lacks)
}

// memory returns the size of the guest's memory beyond the pages that the model really has.
func (p *place) memory() int64 { return int64(p.vm.spec.Memory) << 20 }

// changed returns how much of that lacks.
func (p *place) changed() int64 {
	if p.copy.session == 0 {
		return p.memory()
	}
	ms := int64(p.w.now.Sub(p.copy.since) / time.Millisecond)
	return min(int64(p.vm.spec.Dirties)<<10*ms/1000, p.memory())
}

// stageBulk counts what the guest changed among what is staged now.
func (p *place) stageBulk(att *attachment) {
	att.bulk = p.changed()
	p.copy.since = p.w.now
}

// streams reports whether there is more of the checkpoint that e announces than travels with a message. Then that
// goes first. If it is on its way already, only what lacks is sent again. A checkpoint waits for the one before it.
func (p *place) streams(e *model.Effect) bool {
	m, s := &e.Message, &p.stream
	staged, flows := p.staged.get(m.Epoch), s.incarnation != 0 && s.session == m.Session
	switch {
	case staged == nil:
		return false
	case flows && m.Flags.Has(model.FlagOn) && s.epoch+1 == m.Epoch:
		s.behind = *e
		return true
	case staged.bulk == 0:
		return false
	case !flows || s.epoch != m.Epoch:
		p.flow(m.To, e.Link, m.Session, m.Epoch, staged.bulk)
	}
	s.message, s.link = *e, p.m.node.StreamWay(m.To, e.Link)
	return true
}
