package sim

import (
	"encoding/binary"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/runner"
)

// ticketBatch is small, so that runs use up many batches.
const ticketBatch = 16

// tickets are those of one VM on one host. A ticket is a number that is unique in the world, and stands for both of its secrets. All of
// this ends with the daemon.
type tickets struct {
	stock  runner.Tickets[uint64] // as primary
	open   uint64                 // the one whose answer it waits for; 0: none
	issued []uint64               // as secondary. The kernel answers them also while the daemon is stopped.
}

// sendsByTicket adds tickets to an acknowledgement, or sends a question in place of a barrier. It reports whether it did the latter.
func (m *member) sendsByTicket(e *model.Effect) bool {
	w, msg := m.w, &e.Message
	switch {
	case w.opt.Timing.Tickets == 0:
	case msg.Kind == model.MsgAck && msg.Flags.Has(model.FlagOn):
		msg.Data = m.vms[msg.VM].issueTickets()
	case msg.Kind == model.MsgBarrier:
		t := &m.vms[msg.VM].tickets
		t.stock.Recheck = w.opt.Timing.Tickets
		ticket, ok := t.stock.Spend(m.time(), msg)
		if !ok {
			return false
		}
		t.open = ticket
		w.monitor.sent(m, msg, nil)
		question := event{link: e.Link, vm: msg.VM, id: ticket, msg: *msg}
		w.sendDatagram(evQuestion, m.id, msg.To, &question)
		question.copyTo(w.after(runner.AnswerTimeout, classTimer, m.id, evAnswerDue))
		return true
	}
	return false
}

// copyTo gives another event what belongs to a question.
func (e *event) copyTo(next *event) {
	next.link, next.vm, next.id, next.msg = e.link, e.vm, e.id, e.msg
}

// sendDatagram puts a question or its answer on the question's link.
func (w *World) sendDatagram(kind eventKind, from, to model.NodeID, question *event) {
	wi := &w.links[from][to][question.link]
	if w.loses(wi) {
		return
	}
	copies := 1
	if wi.Duplicate > 0 && w.rNet.Chance(int64(wi.Duplicate), allChances) {
		copies++
	}
	for range copies {
		at, _ := w.cross(wi, question.link, to, messageBytes, false)
		question.copyTo(w.add(at, classArrival, to, kind))
	}
}

func (p *place) issueTickets() (data []byte) {
	p.tickets.issued = nil
	for range ticketBatch {
		ticket := p.w.nextIncarnation()
		p.tickets.issued = append(p.tickets.issued, ticket)
		data = binary.LittleEndian.AppendUint64(data, ticket)
	}
	return data
}

// receiveTickets looks at a message before the engine does.
func (m *member) receiveTickets(msg *model.Message) {
	if msg.Kind != model.MsgAck || m.vms[msg.VM] == nil {
		return
	}
	var received []uint64
	for number := range slices.Chunk(msg.Data, 8) {
		received = append(received, binary.LittleEndian.Uint64(number))
	}
	m.vms[msg.VM].tickets.stock.Acknowledged(m.time(), msg, received)
}

// withdrawTickets performs an EffectWithdraw.
func (p *place) withdrawTickets(id uint64) {
	p.tickets.issued = nil
	e := p.w.add(p.w.now, classDevice, p.m.id, evWithdrawn)
	e.vm, e.incarnation, e.id = p.vm.id, p.m.incarnation, id
}

// questionArrives is the secondary's kernel.
func (w *World) questionArrives(e *event) {
	question, m := *e, w.nodes[e.node]
	p := m.vms[question.vm]
	if !m.alive() || p == nil || !slices.Contains(p.tickets.issued, question.id) {
		return
	}
	w.monitor.acknowledged(p, &question.msg)
	w.sendDatagram(evAnswer, m.id, question.msg.From, &question)
}

// endQuestion takes an answer, or that there is none in time. A daemon that cannot run finds the answer afterwards.
func (p *place) endQuestion(e *event) {
	question, t := *e, &p.tickets
	switch {
	case question.id != t.open:
	case question.kind == evAnswer:
		t.open = 0
		p.m.tell(&model.Event{Kind: model.EventMessage, Link: question.link, Message: t.stock.Answered(&question.msg)})
	case !p.m.running():
		question.copyTo(p.w.after(runner.AnswerTimeout, classTimer, p.m.id, evAnswerDue))
	default:
		t.open = 0
		t.stock.Missed(p.m.time())
		p.m.send(&model.Effect{Kind: model.EffectSend, Link: question.link, VM: question.vm, Message: question.msg})
	}
}

// proposing checks that a secondary has no tickets when it asks for the VM (R2).
func (o *monitor) proposing(m *member, n *model.Notice) {
	takeover := n.Detail == pool.KindStart.String() || n.Detail == pool.KindPromote.String()
	if p := m.vms[n.VM]; p != nil && takeover && n.Node == m.id && m.node.Pool().VM(n.VM).Primary != m.id {
		o.takingOver(p)
	}
}

func (o *monitor) takingOver(p *place) {
	if len(p.tickets.issued) > 0 {
		o.breaks("R2", p, "takes the VM over while its kernel still answers the barriers of the other host")
	}
}
