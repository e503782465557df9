package sim

import (
	"fmt"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// identity is a runner.Identity, and what was said about it.
type identity struct {
	*runner.Identity
	refused *runner.Machine // the clone that was named last
}

func newMachine(name string) *runner.Machine {
	m := &runner.Machine{Boot: name}
	for link := range m.Addresses {
		m.Addresses[link] = name + "/" + model.Link(link).String()
	}
	return m
}

// admits decides by the daemon's rule whether what a machine sends in the name of a member reaches this one's engine.
func (m *member) admits(from model.NodeID, machine *runner.Machine) runner.Verdict {
	w, id := m.w, &m.identities[from]
	if id.Identity == nil {
		t := &w.opt.Timing.Engine
		id.Identity = runner.NewIdentity(m.began, t.SuspectAfter+time.Duration(t.Far)*t.Heartbeat)
	}
	verdict := id.Claim(w.now, *machine, w.nodes[from].machine.Addresses)
	if verdict == runner.Refuse && id.refused != machine {
		id.refused = machine
		w.notice(m, &model.Notice{Kind: model.NoticeClone, Node: from, Detail: "it is " + machine.Boot})
	}
	return verdict
}

// clone is a second machine with a copy of a member's system disk, at other addresses and on healthy links. It runs an
// engine of its own, in a newer incarnation than the member's.
//
// Nothing is sent to it, and it has no guests. So a pool that admits it has lost the member, which is no less than
// what that costs real hosts.
type clone struct {
	of      *member
	machine *runner.Machine
	node    *engine.Node // nil: it has ended
	wakeAt  model.Time
}

// Clone starts a second machine from the member's system disk as it is now. It runs until stop or StopClones is called,
// or until it is told that it is a clone.
func (w *World) Clone(id model.NodeID) (stop func()) {
	m := w.nodes[id]
	node, err := engine.New(w.opt.engineConfig(id), m.store.Snapshot().Records(nil))
	if err != nil {
		w.violation("crash", 0, fmt.Sprintf("the daemon of a clone of %s cannot start: %v", m.name, err))
	}
	c := &clone{of: m, machine: newMachine(fmt.Sprintf("%s-clone-%d", m.name, len(w.clones)+1)), node: node}
	w.clones = append(w.clones, c)
	incarnation := m.incarnation + 1
	w.At(w.now, func() { c.step(&model.Event{Kind: model.EventStart, ID: incarnation}) })
	return func() { c.node = nil }
}

// StopClones switches all clones off.
func (w *World) StopClones() {
	for _, c := range w.clones {
		c.node = nil
	}
}

func (c *clone) step(ev *model.Event) {
	w := c.of.w
	if c.node == nil {
		return
	}
	for _, e := range c.node.Step(w.now, ev) {
		switch {
		case e.Kind == model.EffectWake && e.At != model.Never:
			c.wakeAt = e.At
			w.At(e.At, c.wake)
		case e.Kind == model.EffectSend && e.After == 0:
			w.At(w.now.Add(managementTime), func() { c.deliver(e.Link, &e.Message) })
		}
	}
}

func (c *clone) wake() {
	if c.of.w.now >= c.wakeAt {
		c.step(&model.Event{Kind: model.EventWake})
	}
}

func (c *clone) deliver(link model.Link, msg *model.Message) {
	to := c.of.w.nodes[msg.To]
	if !to.running() {
		return // no handshake completes
	}
	switch to.admits(msg.From, c.machine) {
	case runner.Admit:
		to.tell(&model.Event{Kind: model.EventMessage, Link: link, Message: *msg})
	case runner.Refuse:
		c.node = nil
	}
}
