package sim

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// Parts of a stream.
const (
	partTime     = 5 * time.Millisecond // on a wire that is free: so much is in a part
	partLeast    = 4096                 // bytes: a page
	partsAhead   = 4                    // sent before the first of them is confirmed
	partPatience = 100 * time.Millisecond
)

// stream carries what the model has of a guest's memory by its size only to the daemon of the other home. It goes in
// numbered parts, each of which is confirmed there. What is not confirmed in time is sent again, by the other availability
// link, and nothing else is.
type stream struct {
	incarnation uint64 // of this stream; 0: there is none
	to          model.NodeID
	partner     uint64 // incarnation of the daemon there: the next one has nothing of it
	link        model.Link
	session     uint64
	epoch       model.Epoch  // the checkpoint that it belongs to; 0: the first copy
	left        int64        // bytes that were not sent yet
	next        uint64       // number of the next part
	ahead       []part       // sent and not confirmed
	message     model.Effect // announces the checkpoint when all of it is there
	behind      model.Effect // sends the next checkpoint after that; Kind 0: none waits
}

type part struct {
	number uint64
	size   int64
	link   model.Link
}

// flow begins a stream of so many bytes in place of the one before.
func (p *place) flow(to model.NodeID, link model.Link, session uint64, epoch model.Epoch, size int64) {
	p.stream = stream{
		incarnation: p.w.nextIncarnation(), to: to, partner: p.w.nodes[to].incarnation, link: link,
		session: session, epoch: epoch, left: size, ahead: p.stream.ahead[:0],
	}
	p.pump()
}

// pump sends what may be sent.
func (p *place) pump() {
	s := &p.stream
	for s.left > 0 && len(s.ahead) < partsAhead {
		size := min(s.left, p.partSize())
		s.left -= size
		s.ahead = append(s.ahead, part{number: s.next, size: size})
		s.next++
		p.sendPart(&s.ahead[len(s.ahead)-1])
	}
}

// partSize returns how much the wire carries in partTime.
func (p *place) partSize() int64 {
	rate := p.w.rate(&p.w.links[p.m.id][p.stream.to][p.stream.link], p.stream.link)
	return max(int64(rate)*1024*int64(partTime)/int64(time.Second), partLeast)
}

func (p *place) sendPart(part *part) {
	w, s := p.w, &p.stream
	part.link = s.link
	wi := &w.links[p.m.id][s.to][s.link]
	if !w.loses(wi) {
		if at, room := w.cross(wi, s.link, s.to, int(part.size), true); room {
			e := w.add(at, classArrival, s.to, evPart)
			e.vm, e.client, e.link, e.incarnation, e.id = p.vm.id, 0, s.link, s.partner, part.number
			e.msg = model.Message{From: p.m.id, ID: s.incarnation, Session: s.session, Seq: model.Seq(p.copy.number)}
		}
	}
	// Like TCP the sender has learnt how long a confirmation takes.
	due := max(w.now, wi.busyUntil).Add(partPatience + 2*(wi.Delay+wi.Jitter))
	e := w.add(due, classTimer, p.m.id, evPartDue)
	e.vm, e.client, e.incarnation, e.id = p.vm.id, 0, s.incarnation, part.number
}

// partDue sends a part again that was not confirmed.
func (p *place) partDue(e *event) {
	s := &p.stream
	i := s.find(e)
	if i < 0 {
		return
	}
	if !p.m.running() {
		p.partLater(e)
		return
	}
	if s.ahead[i].link == s.link {
		s.link = other(s.link)
	}
	// A part that was cut for a fast wire would take a slow one for minutes, even if that is mended meanwhile.
	rest := max(s.ahead[i].size-p.partSize(), 0)
	s.ahead[i].size -= rest
	s.left += rest
	p.sendPart(&s.ahead[i])
}

// other returns the availability link to try next. The management network is for those whom the engine sends there.
func other(link model.Link) model.Link {
	if link == model.LinkA1 {
		return model.LinkA2
	}
	return model.LinkA1
}

// partLater lets what a daemon that stands still has to do with a part come again.
func (p *place) partLater(e *event) {
	kind, incarnation, id := e.kind, e.incarnation, e.id
	n := p.w.after(10*time.Millisecond, classTimer, p.m.id, kind)
	n.vm, n.client, n.incarnation, n.id = p.vm.id, 0, incarnation, id
}

// find returns the place of a part in ahead, or -1.
func (s *stream) find(e *event) int {
	if e.incarnation != s.incarnation {
		return -1
	}
	return slices.IndexFunc(s.ahead, func(o part) bool { return o.number == e.id })
}

// partArrives confirms a part to the daemon that sent it.
func (w *World) partArrives(e *event) {
	m := w.nodes[e.node]
	from, wi := e.msg.From, &w.links[e.node][e.msg.From][e.link]
	if !m.running() || m.incarnation != e.incarnation || !m.admitStream(e.vm, from, runner.StreamID{Session: e.msg.Session, Copy: uint64(e.msg.Seq)}) || w.loses(wi) {
		return
	}
	vm, incarnation, number := e.vm, e.msg.ID, e.id
	at, _ := w.cross(wi, e.link, from, messageBytes, false)
	n := w.add(at, classArrival, from, evPartDone)
	n.vm, n.client, n.incarnation, n.id = vm, 0, incarnation, number
}

// sendStaleStream has a wire that repeats things deliver the beginning of an earlier copy, right behind a checkpoint of the
// present one. Nobody waits for its confirmation.
func (w *World) sendStaleStream(wi *wire, link model.Link, checkpoint *model.Message, earlier uint64) {
	e := w.add(max(w.now, wi.lastArrival), classArrival, checkpoint.To, evPart)
	e.vm, e.client, e.link, e.incarnation, e.id = checkpoint.VM, 0, link, w.nodes[checkpoint.To].incarnation, 0
	e.msg = model.Message{From: checkpoint.From, Session: checkpoint.Session, Seq: model.Seq(earlier)}
}

// admitStream reports whether what comes of a stream may touch the twin. A stream that begins leaves nothing of the one before.
func (m *member) admitStream(vm model.VMID, from model.NodeID, id runner.StreamID) bool {
	p := m.vms[vm]
	standby := runner.Standby{Primary: m.node.Pool().VM(vm).Primary, Follows: m.node.Follows(vm), Running: p != nil && p.inst.present}
	if standby.Check(from, id) != nil {
		return false
	}
	p = m.place(vm)
	verdict := p.checkpoints.Admit(id)
	if verdict == runner.StreamBegins {
		p.image.Clear()
		p.imageAt = 0
	}
	return verdict != runner.StreamStale
}

// receiveCheckpoint takes the last part of a checkpoint, and reports whether the engine may hear of the message that announces it.
func (m *member) receiveCheckpoint(msg *model.Message, att *attachment) bool {
	if att != nil {
		id := runner.StreamID{Session: msg.Session, Copy: att.copy}
		if m.admitStream(msg.VM, msg.From, id) {
			p := m.vms[msg.VM]
			if p.checkpoints.Continues(msg.Epoch) && p.checkpoints.Add(id, msg.Epoch, att) {
				att.share()
			}
		}
	}
	p := m.vms[msg.VM]
	return p != nil && p.checkpoints.Arrived(msg.Session, msg.Epoch)
}

// partDone takes the confirmation of a part: the engine hears of it, and more is sent.
func (p *place) partDone(e *event) {
	s := &p.stream
	i := s.find(e)
	if i < 0 {
		return
	}
	if !p.m.running() {
		p.partLater(e)
		return
	}
	s.ahead = slices.Delete(s.ahead, i, i+1)
	incarnation := s.incarnation
	p.m.tell(&model.Event{Kind: model.EventProgress, VM: p.vm.id, ID: s.session, Epoch: s.epoch})
	if s.incarnation != incarnation {
		return // the engine gave it up
	}
	if s.epoch == 0 && p.halfCopied() && s.incarnation != incarnation {
		return // a fault struck just now
	}
	if p.pump(); len(s.ahead) > 0 {
		return
	}
	s.incarnation = 0
	if s.epoch == 0 {
		p.endRound()
		return
	}
	if staged := p.staged.get(s.epoch); staged != nil {
		staged.bulk = 0
	}
	message, behind, daemon := s.message, s.behind, p.m.incarnation
	p.m.send(&message)
	if behind.Kind != 0 && p.m.incarnation == daemon {
		p.m.send(&behind)
	}
}
