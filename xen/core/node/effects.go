package node

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// deferredLimit is how many effects of one VM may wait before its messages are dropped. The engine repeats those on a timer. Its
// other effects wait for answers, which bounds them.
const deferredLimit = 4096

// dispatcher hands effects to the parts of the daemon.
type dispatcher struct {
	handlers      [1 << 8]func(*model.Effect)
	listeners     []func(*model.Notice)
	before, after []func()
	observer      func(*model.Effect)
	deferred      map[model.VMID]*deferral

	stateListeners []func(replaced *pool.State)
}

// deferral holds the effects of one VM that wait for work outside the loop.
type deferral struct {
	jobs    int
	effects []model.Effect
	then    []func()
}

// Handle registers the handler for kinds of effects. A handler must not call Step, and must not keep the pointer.
func (n *Node) Handle(handler func(*model.Effect), kinds ...model.EffectKind) {
	n.owner.assertInLoop()
	for _, kind := range kinds {
		if n.Handles(kind) {
			panic(fmt.Sprintf("node: two handlers for effect %v", kind))
		}
		n.handlers[kind] = handler
	}
}

// Handles reports whether a kind of effect has a handler.
func (n *Node) Handles(kind model.EffectKind) bool { return n.handlers[kind] != nil }

// OnNotice registers a listener for all notices but the answers to orders. It is called like a handler.
func (n *Node) OnNotice(listener func(*model.Notice)) {
	n.owner.assertInLoop()
	n.listeners = append(n.listeners, listener)
}

// BeforeEffects has f called after each step of the engine, before its effects are performed.
func (n *Node) BeforeEffects(f func()) { n.before = append(n.before, f) }

// AfterEffects has f called whenever a batch of effects was performed.
func (n *Node) AfterEffects(f func()) { n.after = append(n.after, f) }

// Observe has f called before each effect is performed. It is for test harnesses.
func (n *Node) Observe(f func(*model.Effect)) { n.observer = f }

// Step gives the engine an event and performs the effects that need not wait.
func (n *Node) Step(ev *model.Event) {
	before := n.Pool()
	applied := before.Applied()
	n.effects.Add(n.engine.Step(n.Now(), ev))
	if after := n.engine.Pool(); after != before || after.Applied() != applied {
		n.stateChanged(before)
	}
	for _, f := range n.before {
		f()
	}
	n.dispatch()
}

// OnStateChange has f called after each step that changes the pool's state, before its effects are performed. replaced is the earlier
// state if a snapshot has replaced it or the log was emptied, and nil otherwise.
func (n *Node) OnStateChange(f func(replaced *pool.State)) {
	n.stateListeners = append(n.stateListeners, f)
}

func (n *Node) stateChanged(before *pool.State) {
	n.findDuplicates()
	var replaced *pool.State
	if before != n.Pool() {
		replaced = before
	}
	for _, f := range n.stateListeners {
		f(replaced)
	}
}

func (n *Node) dispatch() {
	for e := n.effects.Next(); e != nil; e = n.effects.Next() {
		if d := n.deferred[e.VM]; d == nil {
			n.perform(e)
		} else if e.Kind != model.EffectSend || len(d.effects) < deferredLimit {
			d.effects = append(d.effects, *e)
		}
	}
	n.performed()
}

func (n *Node) perform(e *model.Effect) {
	if n.observer != nil {
		n.observer(e)
	}
	switch handler := n.handlers[e.Kind]; {
	case n.ctx.Err() != nil: // nothing may follow an effect that failed
	case handler == nil:
		n.Fail(fmt.Errorf("the daemon has no handler for effect %v", e.Kind))
	default:
		handler(e)
	}
}

func (n *Node) performed() {
	if n.ctx.Err() != nil {
		return
	}
	n.store.wantSync = n.effects.Sync() || n.store.wantSync
	n.flushStore()
	for _, f := range n.after {
		f()
	}
}

// Defer holds back all further effects of a VM until resume is called, while heartbeats and other VMs go on. The engine counts on
// an effect being performed before the next one of the same VM, so a handler that leaves that to a worker needs this.
// resume must be called once, in the loop, and not from a handler.
func (n *Node) Defer(vm model.VMID) (resume func()) {
	n.owner.assertInLoop()
	d := n.deferred[vm]
	if d == nil {
		if d = (&deferral{}); n.deferred == nil {
			n.deferred = map[model.VMID]*deferral{}
		}
		n.deferred[vm] = d
	}
	d.jobs++
	return func() {
		n.owner.assertInLoop()
		for d.jobs--; d.jobs == 0 && len(d.effects) > 0; d.effects = d.effects[1:] {
			n.perform(&d.effects[0]) // it may defer the rest again
		}
		if n.performed(); d.jobs > 0 {
			return
		}
		delete(n.deferred, vm)
		for _, f := range d.then {
			f()
		}
	}
}

// AfterDeferred calls f as soon as no effect of a VM is held back any more, so that what the engine decides from then on is not
// confused with what it decided before. It is for use between Defer and resume. f may call Step.
func (n *Node) AfterDeferred(vm model.VMID, f func()) {
	n.owner.assertInLoop()
	d := n.deferred[vm]
	d.then = append(d.then, f)
}

func (n *Node) notify(notice *model.Notice) {
	if notice.Kind != model.NoticeDocument {
		n.Log().Info(notice.Kind.String(), "vm", n.VMName(notice.VM), "member", n.MemberName(notice.Node),
			"detail", notice.Detail, "gen", notice.Gen.String(), "epoch", notice.Epoch)
		if notice.Command != 0 {
			n.answer(notice)
			return
		}
	}
	for _, listener := range n.listeners {
		listener(notice)
	}
}
