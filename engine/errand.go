package engine

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// An order that only a certain host can carry out is passed on to it, and its answer comes back:
//
//	giver ──order──► this member ══MsgOrder══► the host      until it answers, or its life is over
//	giver ◄─notice── this member ◄═MsgAnswer══ the host      whenever it is asked again
//
// The host carries each out once, however often it is asked.

// errand is an order that this member has to pass on.
type errand struct {
	order  model.Order
	from   asker
	until  model.Time
	at     model.Time   // when to ask (again)
	to     model.NodeID // who was asked; NoNode: nobody yet
	life   uint64       // of that
	number uint64       // of the errand, in this life
	begun  model.Time   // when that host last said that the move has begun
	in     obstacle     // why nobody is asked
}

// passedOn names an order that another member has passed on. The zero value names none.
type passedOn struct {
	by     model.NodeID
	life   uint64
	number uint64
}

// taken is an order that this host took from another member.
type taken struct {
	passedOn
	answered bool
	in       obstacle
}

// maxTaken bounds the answers that are kept for whoever asks again.
const maxTaken = 64

// answerPatience is how much longer than the order may take its answer is waited for.
const answerPatience = 2 * time.Second

// destination returns the member that can carry an order out: this one, unless the VM's configuration names another.
func (n *Node) destination(o *model.Order) (to model.NodeID, in obstacle) {
	cfg := n.pool.VM(o.VM)
	switch o.Kind {
	case model.OrderForceStart:
		if o.Node == model.NoNode {
			return o.Node, obstacle{Code: model.CodeInvalid, Why: "specify the host whose copy the VM starts from"}
		}
		return o.Node, obstacle{}
	case model.OrderDiscardCopy:
		if o.Node == model.NoNode {
			return o.Node, obstacle{Code: model.CodeInvalid, Why: "specify the host whose copy is discarded"}
		}
		return o.Node, obstacle{}
	case model.OrderLevel, model.OrderMigrate, model.OrderHandOver, model.OrderReplaceHome, model.OrderFailBack:
		to = cfg.Primary
	case model.OrderFailOver, model.OrderTestFailOver:
		to = cfg.Recovery
	default:
		return n.cfg.ID, obstacle{}
	}
	switch {
	case cfg.Gen == 0:
		return to, obstacle{Code: model.CodeUnknownVM, Why: "this member knows no such VM"}
	case to == model.NoNode:
		return to, obstacle{Code: model.CodeRecoveryCopy, Why: "the VM has no recovery copy"}
	}
	return to, obstacle{}
}

// passOn has an order carried out by whoever can.
func (n *Node) passOn(o *model.Order, from asker) {
	n.errands = append(n.errands, errand{order: *o, from: from, until: n.now.Add(o.Patience()), at: n.now})
	n.runErrands()
}

// runErrands does the next step of the errands that are due.
func (n *Node) runErrands() {
	errands := n.errands
	n.errands = nil
	for _, e := range errands {
		if n.now >= e.at {
			e.at = n.now.Add(n.cfg.Timing.ProposeEvery)
			if n.run(&e) {
				continue
			}
		}
		n.errands = append(n.errands, e)
	}
}

// run does the next step of an errand, and reports whether it was the last.
func (n *Node) run(e *errand) bool {
	to, in := n.destination(&e.order)
	if e.to != model.NoNode {
		again := (to != e.to || n.peers[e.to].incarnation != e.life) && e.order.Kind != model.OrderForceStart
		switch {
		case again && n.cameTrue(e):
			n.done(&e.from)
			return true
		case again: // what it wanted there has ended with that
			e.to = model.NoNode
		case n.now >= max(e.until, e.begun).Add(answerPatience):
			n.deny(&e.from, obstacle{Code: model.CodeOutcomeUnknown, Why: "the host that was to carry it out has not reported the outcome; check the status, and try again if necessary"})
			return true
		default:
			n.send(e)
			return false
		}
	}
	p := &n.peers[to&model.MaxNode]
	switch {
	case in != (obstacle{}):
		if n.informed() {
			n.deny(&e.from, in)
			return true
		}
		e.in = in
	case to == n.cfg.ID:
		n.carryOut(&e.order, e.from, e.until)
		return true
	case p.id == model.NoNode || p.suspected || p.incarnation == 0:
		e.in = noAnswer
	case p.protocol < model.Protocol3 || p.protocol < model.Protocol9 && e.order.Move != model.MoveDefault:
		e.in = obstacle{Code: model.CodeOldMember, Why: "the host that must carry it out runs an older version; upgrade it first, or run the command there"}
	case n.now < e.until:
		n.lastErrand++
		e.to, e.life, e.number = to, p.incarnation, n.lastErrand
		n.send(e)
		return false
	}
	if n.now >= e.until {
		n.deny(&e.from, e.in)
		return true
	}
	return false
}

// cameTrue reports whether the VM's configuration shows that an errand was done although the host that did it has not said so.
func (n *Node) cameTrue(e *errand) bool {
	cfg := n.pool.VM(e.order.VM)
	switch e.order.Kind {
	case model.OrderMigrate, model.OrderHandOver:
		return cfg.Primary != e.to
	case model.OrderReplaceHome:
		return cfg.Homes.Has(e.order.Homes.First())
	case model.OrderFailOver:
		return cfg.Primary == e.to
	case model.OrderFailBack:
		return cfg.Gen != 0 && cfg.Former.Empty()
	}
	return false
}

// informed reports whether what this member knows of the pool is to be taken for what is, as far as it hears.
func (n *Node) informed() bool { return n.member() && n.decidable() && !n.log.Amnesia() }

func (n *Node) send(e *errand) {
	o := &e.order
	m := n.out.Send(model.MsgOrder, e.to, o.VM)
	m.ID, m.Seq, m.Count = e.number, model.Seq(e.life), uint32(o.Kind)
	m.Subject, m.Hears, m.Epoch, m.Gen = o.Node, o.Homes, model.Epoch(o.Level), o.Expect
	m.Links, m.Session = uint8(o.Move), uint64(max(e.until.Sub(n.now), 0)/time.Millisecond)
}

// takeErrand carries out what another member passes on, once, and answers as often as it is asked.
func (n *Node) takeErrand(m *model.Message) {
	if uint64(m.Seq) != n.incarnation {
		return // it was for an earlier life
	}
	via := passedOn{by: m.From, life: m.Incarnation, number: m.ID}
	for i := range n.taken {
		if t := &n.taken[i]; t.passedOn == via {
			if t.answered {
				n.answerErrand(t)
			} else if v := n.vm(m.VM); v != nil && v.MoveBegun() && n.peers[m.From].protocol >= model.Protocol9 {
				n.answerErrand(t).Flags = model.FlagOn
			}
			return
		}
	}
	if p := &n.peers[m.From]; m.ID <= p.settled || m.Session == 0 {
		return // it was answered long ago, or comes too late
	}
	n.taken = append(n.taken, taken{passedOn: via})
	n.dropTaken()
	o := model.Order{
		Kind: model.OrderKind(m.Count), VM: m.VM, Node: m.Subject, Homes: m.Hears, Level: model.Level(m.Epoch), Expect: m.Gen,
		Move: model.Move(m.Links),
	}
	from := asker{vm: m.VM, node: m.Subject, via: via}
	if to, _ := n.destination(&o); to != n.cfg.ID {
		n.deny(&from, elsewhere)
		return
	}
	n.carryOut(&o, from, n.now.Add(time.Duration(m.Session)*time.Millisecond))
}

// elsewhere is the answer of a host that is not the one to ask any more, or does not know yet that it is.
var elsewhere = obstacle{Code: model.CodeNotHere, Why: "the VM is moving to another host; try again"}

// dropTaken forgets the oldest answers when there are many.
func (n *Node) dropTaken() {
	for i := 0; len(n.taken) > maxTaken && i < len(n.taken); i++ {
		if t := &n.taken[i]; t.answered {
			p := &n.peers[t.by]
			p.settled = max(p.settled, t.number)
			n.taken = slices.Delete(n.taken, i, i+1)
			i--
		}
	}
}

// reply answers an order that another member passed on.
func (n *Node) reply(via *passedOn, in obstacle) {
	for i := range n.taken {
		if t := &n.taken[i]; t.passedOn == *via && !t.answered {
			t.answered, t.in = true, in
			n.answerErrand(t)
		}
	}
}

func (n *Node) answerErrand(t *taken) *model.Message {
	m := n.out.Send(model.MsgAnswer, t.by, 0)
	m.ID, m.Seq, m.Count = t.number, model.Seq(t.life), uint32(t.in.Code)
	if t.in.Why != "" {
		m.Data = []byte(t.in.Why)
	}
	return m
}

// errandDone takes the answer to an order that this member passed on. Where the VM was elsewhere it is asked again.
func (n *Node) errandDone(m *model.Message) {
	i := slices.IndexFunc(n.errands, func(e errand) bool { return e.to == m.From && e.number == m.ID && uint64(m.Seq) == n.incarnation })
	if i < 0 {
		return
	}
	e := &n.errands[i]
	if m.Flags.Has(model.FlagOn) {
		e.begun = n.now
		return
	}
	in := obstacle{Code: model.Code(m.Count), Why: string(m.Data)}
	if in == elsewhere && n.now < e.until {
		e.to, e.in, e.at = model.NoNode, in, n.now.Add(n.cfg.Timing.ProposeEvery)
		return
	}
	from := e.from
	n.errands = slices.Delete(n.errands, i, i+1)
	if in == (obstacle{}) {
		n.done(&from)
	} else {
		n.deny(&from, in)
	}
}

// errandsAt returns when runErrands has something to do.
func (n *Node) errandsAt() model.Time {
	at := model.Never
	for i := range n.errands {
		at = min(at, n.errands[i].at)
	}
	return at
}
