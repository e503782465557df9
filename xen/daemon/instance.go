package daemon

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
)

// instance is the domain that runs a VM, or is about to.
type instance struct {
	v     *vm
	gen   model.Gen // for which it was launched or found
	ctx   context.Context
	end   context.CancelFunc
	ready bool // launched; until then what follows belongs to the worker
	// being says that the toolstack is making the domain. A boot loader in dom0, such as pygrub, reads the guest's kernel from its disk then.
	being  atomic.Bool
	holds  bool // what it says waits for the engine's word
	asked  bool // the engine knows that something waits
	echoes bool // it is to be told once more
	// spoke is since when something waits that no mark lies behind, marked the same of what lies before the mark.
	spoke, marked time.Time
	ways          bool              // its traffic goes where it should
	led           hypervisor.Tunnel // there; zero: to this host's own network
	tells         bool              // the kernel knows what follows; an earlier life may have left something else there
	told          hypervisor.Tunnel // through it the twin's host hears what clients ask; zero: it does not
	deaf          []deafCard        // it went on here, and is to be asked again on these what its clients asked last
	copied        bool              // its memory is watched for the twin
	restless      bool              // it did not stand still for its newest checkpoint
	ends          bool              // it is to end by itself
	reminded      time.Time         // when it was asked for that last
	interrupted   bool              // its plugs hold, and take no orders until the pool has confirmed it anew
	plugFailed    time.Time         // when one of them last did
	stepIns       int               // how often in a row it could not be led to its mirrored disk
	report        throttleReport

	shell
	source source
	was    hypervisor.Twin // whose memory the worker still has; nil: none
}

// newInstance begins one.
func (v *vm) newInstance(gen model.Gen) *instance {
	i := &instance{v: v, gen: gen, holds: true}
	i.ctx, i.end = context.WithCancel(v.d.ctx)
	v.instance = i
	return i
}

// boot lets the guest start in a new domain.
func (v *vm) boot(gen model.Gen) {
	v.endStandby()
	made, began := v.takeDraft(), time.Now()
	i := v.newInstance(gen)
	i.being.Store(true)
	context.AfterFunc(i.ctx, made.end)
	ended, refresh := func() {}, func() error { return nil }
	if v.storage != nil {
		ended, refresh = v.storage.end(), v.storage.refresh()
	}
	v.worker.add(func() {
		i.shell = made.shell
		ended()
		err := cmp.Or(made.failure, i.ctx.Err())
		if i.being.Store(false); err == nil {
			err = refresh()
		}
		if err == nil {
			err = i.run(gen)
		}
		if err == nil {
			v.at(api.StageStarted)
			v.d.log.Info("the guest boots", "vm", v.definition.Name, "domain", made.took, "since the decision", time.Since(began))
		}
		i.launched(gen, err, nil)
	})
}

// run lets the domain begin, or go on.
func (i *instance) run(gen model.Gen) error {
	if err := i.domain.Remember(hypervisor.Memory{VM: i.v.id, Role: hypervisor.Instance, Gen: gen}); err != nil {
		return err
	}
	return i.domain.Run()
}

// launched tells the engine what became of a launch, unless it was given up meanwhile. undo is done before the engine hears of a failure.
func (i *instance) launched(gen model.Gen, err error, undo func()) {
	i.v.failed("the guest could not be started", err)
	i.v.d.call(func() {
		if err != nil && undo != nil {
			undo()
		}
		if i.v.instance != i {
			return
		}
		i.ready = true
		i.listen()
		ev := model.Event{Kind: model.EventStarted, VM: i.v.id, Gen: gen}
		if err != nil {
			ev.Flags = model.FlagError
		}
		i.v.d.step(&ev)
		i.repeat()
		if err == nil && i.v.storage != nil {
			i.v.storage.serve()
		}
	})
}

// destroy ends the instance. Nothing of it leaves the host any more when this returns.
func (v *vm) destroy(id uint64) {
	i := v.instance
	v.instance = nil
	ready := i != nil && i.ready // else the worker may be making it
	if i != nil {
		i.end()
	}
	if ready {
		i.shut()
		i.leave()
	}
	if v.storage != nil && !v.waits() { // a twin that did not wake keeps its disk
		v.storage.withdraw()
		v.storage.detach()
	}
	v.worker.add(func() {
		if i != nil {
			if !ready {
				i.leave()
			}
			i.remove()
		}
		if id != 0 {
			v.tell(model.Event{Kind: model.EventDestroyed, ID: id})
		}
	})
}

// remove ends what there is of the instance.
func (i *instance) remove() {
	i.closeSource()
	i.dismantle(i.v)
}

// leave has a later life know that the domain is being ended: its disks and cards go first. What its guest did by itself that life has to find out as it is.
func (i *instance) leave() {
	if i.domain == nil {
		return
	}
	ended, err := hasEnded(i.domain)
	if !ended && err == nil {
		err = i.domain.Remember(hypervisor.Memory{VM: i.v.id, Role: hypervisor.Leaving, Gen: i.gen})
	}
	i.v.failed("remember that the guest is being ended", err)
}

// hasEnded reports whether a domain's guest has ended.
func hasEnded(domain hypervisor.Domain) (bool, error) {
	ending, err := domain.State()
	return ending != hypervisor.Alive && ending != hypervisor.Suspended, err
}

// each does something with all network cards.
func (i *instance) each(what string, do func(hypervisor.Card) error) { i.v.each(i.cards, what, do) }

func (v *vm) each(cards []hypervisor.Card, what string, do func(hypervisor.Card) error) {
	v.failed(what, eachCard(cards, do))
}

// remindEvery is how often a guest is asked to end. One that boots forgets that, or has nobody yet who would do it.
const remindEvery = 5 * time.Second

// powerOff asks the guest to end by itself, again and again. Its time for that runs, so it does not wait for the worker, which may be copying its memory.
func (i *instance) powerOff() {
	i.ends = true
	if i.ready && time.Since(i.reminded) >= remindEvery {
		i.reminded = time.Now()
		i.v.d.loop.beside(func() { i.v.failed("ask the guest to power itself off", i.domain.PowerOff()) })
	}
}

// adopt makes the instance one of another generation, and lets it run if it stands.
func (v *vm) adopt(gen model.Gen, anew bool) {
	i := v.instance
	if i == nil || !i.ready {
		return
	}
	if anew && v.storage != nil {
		v.storage.stepIn()
		v.storage.enlarge()
		v.d.soon(v.storage.serve)
	}
	i.asked, i.interrupted = false, i.interrupted && !anew
	v.worker.add(func() {
		i.source.capturing.Store(false)
		v.d.call(i.listen) // not before: whoever is captured is not listened to
		err := i.domain.Remember(hypervisor.Memory{VM: v.id, Role: hypervisor.Instance, Gen: gen})
		err = errors.Join(err, i.source.throttle.bypass(i.domain.Run))
		switch {
		case err == nil && anew: // not before it is the pool's: who else boots it anew would be missed
			v.failed("end the toolstack's own watch over the guest", i.domain.Claim())
			i.bypassHostCache(v)
		case err != nil && i.ctx.Err() == nil:
			v.failed("the guest does not go on", err)
			i.died()
		}
	})
}

// died ends a guest that cannot go on, and tells the engine.
func (i *instance) died() { i.v.d.call(i.die) }

// die does so in the loop.
func (i *instance) die() {
	if i.v.instance == i {
		i.v.destroy(0)
		i.v.tell(model.Event{Kind: model.EventDied, Gen: i.gen})
	}
}

// order is about the guest's output.
func (v *vm) order(kind model.EffectKind) {
	i := v.instance
	if i == nil || !i.ready {
		return // what it says waits until it is launched
	}
	defer i.listen()
	if i.copied && (kind == model.EffectPass || kind == model.EffectDrop) { // the pair is over
		v.worker.add(i.stopSending)
	}
	switch kind {
	case model.EffectHold:
		i.holds = true
		i.must("hold its output", hypervisor.Card.Hold)
	case model.EffectPass:
		i.holds = false
		i.must("let its output pass", hypervisor.Card.Pass)
	case model.EffectDrop:
		i.holds, i.asked = true, false
		i.must("drop its output", hypervisor.Card.Drop)
	case model.EffectMark:
		i.mark()
		i.must("mark its output", hypervisor.Card.Mark)
	case model.EffectRelease:
		if !i.marked.IsZero() {
			v.d.measures.delayed(v.definition.Name, time.Since(i.marked))
			i.marked = time.Time{}
		}
		i.must("release its output", hypervisor.Card.Release)
		v.at(api.StageReleased)
	}
}

// mark notes that what the guest has said lies before a mark, or is about to.
func (i *instance) mark() {
	if i.marked.IsZero() {
		i.marked = i.spoke
	}
	i.asked, i.spoke = false, time.Time{}
}

// announce tells the guest's network where it is. The engine has it repeated, so a failure is said and no more.
func (v *vm) announce() {
	if i := v.instance; i != nil && i.ready {
		i.each("announce the guest", hypervisor.Card.Announce)
	}
}
