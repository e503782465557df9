package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/replica"
)

// An error about one VM never ends the daemon:
//
//	the twin takes no copy or checkpoint   it is destroyed, and the engine forgets its checkpoint (R3); the guest runs on and is copied again
//	a checkpoint does not fit              the twin stays; the primary is told to go on alone, and resyncs it
//	the twin does not wake                 the same, after mostFailures; the VM boots from its disk
//	a plug fails, or the mirror is missed  output is held, and the pool confirms the guest anew, without its other copy (R1, R2)
//	that does not help                     the guest is ended; the pool fails it over or boots it

// twinTrouble is why this host has no twin of a VM. It belongs to the loop.
type twinTrouble struct {
	why     string // empty: a twin has taken a checkpoint since
	at      time.Time
	times   int // in succession
	retryAt time.Time
	reports repeats
}

// maxTwinDelay bounds the wait before another twin is made. It doubles from a second on: each attempt costs a domain and a copy of all memory.
const maxTwinDelay = 30 * time.Second

// twinFailed tells operators why the VM's twin is given up, and delays the next one if that happens repeatedly.
func (v *vm) twinFailed(what string, err error) {
	t, name, host := &v.twinTrouble, v.definition.Name, v.d.memberName(v.d.cfg.Engine.ID)
	t.why, t.at = what+": "+reason(err), time.Now()
	if t.times++; t.times > 1 {
		t.retryAt = time.Now().Add(min(time.Second<<min(t.times-2, 8), maxTwinDelay))
	}
	if t.reports.due(what) {
		v.d.operators.say(warning, "twin-failed", name, host, "%s cannot go on from memory on %s: %s.", name, host, t.why)
	}
}

// twinBlocked reports whether the trouble with its twin is what keeps the VM from having a copy on this host.
func (v *vm) twinBlocked() bool {
	c, t := v.d.node.Pool().VM(v.id), &v.twinTrouble
	return t.why != "" && time.Since(t.at) < repeatAfter && v.instance == nil && c.Level == model.LevelFT && c.Secondary != v.d.cfg.Engine.ID
}

// void ends a twin that is of no use. The next connection asks for another one. It is not for the loop.
func (s *standby) void(what string, why error) {
	if s.ctx.Err() != nil || errors.Is(why, context.Canceled) {
		return // it is being ended
	}
	s.v.failed(what, why)
	s.v.d.call(func() {
		if s.v.standby == s {
			s.lose(what, why)
		}
	})
}

// lose does so in the loop, for the VM's present twin.
func (s *standby) lose(what string, why error) {
	v := s.v
	v.twinFailed(what, why)
	v.endStandby()
	if s.newest != 0 {
		v.d.step(&model.Event{Kind: model.EventStandbyFailed, VM: v.id, Flags: model.FlagLost})
	}
}

// notWoken takes back a twin that could not be activated, before the engine hears of that. final: it is not tried again, so the VM has to boot.
// s is nil if there was no twin.
func (v *vm) notWoken(s *standby, err error, final bool) {
	switch {
	case v.standby != nil: // there is another one by now
		if s != nil {
			v.worker.add(s.remove)
		}
	case !final:
		v.standby = s
	default:
		v.standby = s
		v.twinFailed("its twin does not wake", err)
		v.endStandby()
		v.d.step(&model.Event{Kind: model.EventStandbyFailed, VM: v.id, Flags: model.FlagLost})
	}
}

// refuse ends a copy of which a checkpoint did not fit. The twin keeps the one before, which still counts until the pool decides otherwise.
func (s *standby) refuse(r *replica.Receiver) {
	v := s.v
	if v.standby != s || s.receiver != r || s.refused {
		return
	}
	s.refused = true
	name, host := v.definition.Name, v.d.memberName(v.d.cfg.Engine.ID)
	v.d.measures.overflowed(name)
	v.twinTrouble.why, v.twinTrouble.at = "a checkpoint did not fit into the memory for checkpoints. "+memoryAdvice, time.Now()
	if v.twinTrouble.reports.due(v.twinTrouble.why) {
		v.d.operators.say(warning, "checkpoint-too-large", name, host,
			"A checkpoint of %s did not fit into the memory for checkpoints on %s, so it has one copy until its memory is resynced. If that happens again: %s.", name, host, memoryAdvice)
	}
	v.d.step(&model.Event{Kind: model.EventStandbyFailed, VM: v.id})
}

// eachCard does something with every network card, and returns all errors.
func eachCard(cards []hypervisor.Card, do func(hypervisor.Card) error) error {
	var failures []error
	for _, card := range cards {
		failures = append(failures, do(card))
	}
	return errors.Join(failures...)
}

// plugRetry is the time within which a second error of a guest's plug shows that it stays broken.
const plugRetry = time.Minute

// must performs an effect on the plugs. Output commit cannot go on after an error, because nobody knows what the plugs hold and where their marks are.
func (i *instance) must(what string, do func(hypervisor.Card) error) {
	if i.interrupted {
		return
	}
	err := eachCard(i.cards, do)
	if err == nil {
		return
	}
	err = fmt.Errorf("%s: %w", what, err)
	if time.Since(i.plugFailed) < plugRetry {
		i.abort(err)
		return
	}
	i.plugFailed = time.Now()
	d, name := i.v.d, i.v.definition.Name
	i.v.failed("its plug", err)
	d.operators.say(warning, "plug-failed", name, d.memberName(d.cfg.Engine.ID),
		"The network buffer of %s failed (%s). It keeps running, and its other copy is resynced.", name, reason(err))
	i.interrupt()
}

// interrupt does for one guest what a restart of the daemon does for all: its output waits until the pool has confirmed that it still runs here.
func (i *instance) interrupt() {
	v := i.v
	if err := eachCard(i.cards, hypervisor.Card.Hold); err != nil {
		i.abort(fmt.Errorf("hold its output: %w", err))
		return
	}
	i.interrupted, i.holds = true, true // Hold is a mark too: a release would now let unacknowledged output go
	i.source.cancel()
	v.worker.add(i.stopSending)
	v.d.soon(func() {
		if v.instance == i {
			v.d.step(&model.Event{Kind: model.EventInterrupted, VM: v.id})
		}
	})
}

// abort ends a guest whose output or disk cannot be controlled. The engine hears of it only when the domain is gone: until then the guest may still
// speak, so no other one may run (R2).
func (i *instance) abort(why error) {
	v, d := i.v, i.v.d
	if v.instance != i {
		return
	}
	v.failed("the guest is ended", why)
	d.operators.say(warning, "aborted", v.definition.Name, d.memberName(d.cfg.Engine.ID),
		"%s is ended, because this host cannot protect it (%s). The pool fails it over or boots it again.", v.definition.Name, reason(why))
	v.destroy(0)
	v.worker.add(func() { v.tell(model.Event{Kind: model.EventDied, Gen: i.gen}) })
}

// shut cuts off the output of a guest that is being ended. If that fails, the output waits instead, and nothing releases it.
func (i *instance) shut() {
	if err := eachCard(i.cards, hypervisor.Card.Shut); err != nil {
		i.v.failed("shut its output", errors.Join(err, eachCard(i.cards, hypervisor.Card.Hold)))
	}
}
