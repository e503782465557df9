package daemon

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// The host with a guest's twin hears what clients ask the guest, so that they need not ask again after a takeover (package overhear):
//
//	instance: Tell ─► standby: Hear, and Forget with each checkpoint ─► it goes on: Repeat

// tendQuestions makes that as it should be. It is called with each glance, and follows the networks between the hosts.
func (v *vm) tendQuestions() {
	c, want := v.d.node.Pool().VM(v.id), hypervisor.Tunnel{}
	paired := c.Level == model.LevelFT && !c.Exposed() && !v.d.cfg.Quiet
	if paired {
		want = v.d.tunnel(v.id, c.Homes.Other(v.d.cfg.Engine.ID))
	}
	// Just when the other host is silent on all links, the twin may need what it has heard.
	needed := paired && want == hypervisor.Tunnel{} || c.Primary == v.d.cfg.Engine.ID
	switch i, s := v.instance, v.standby; {
	case i != nil && i.ready && len(i.deaf) == 0 && (!i.tells || i.told != want):
		i.tells, i.told = true, want
		v.d.loop.beside(func() { // the kernel takes its time with devices
			i.each("have the other host hear what clients ask", func(card hypervisor.Card) error { return card.Tell(want) })
		})
	case i == nil && s != nil && s.stands() && s.hears != want && !needed:
		s.hears = want
		v.d.loop.beside(func() {
			v.each(s.cards, "hear what clients ask", func(card hypervisor.Card) error { return card.Hear(want) })
		})
	}
}

// stands reports whether the twin is made.
func (s *standby) stands() bool {
	select {
	case <-s.made:
		return s.failure == nil
	default:
		return false
	}
}

// forget forgets the questions that a checkpoint has.
func (s *standby) forget() {
	for _, card := range s.cards {
		card.Forget()
	}
}

// deafCard is a card of a guest that went on here, until the guest has connected it.
type deafCard struct {
	hypervisor.Card
	said [][]byte // before its checkpoint; the host that was lost may not have released it
}

func (s *standby) deafCards() []deafCard {
	all := make([]deafCard, len(s.cards))
	for n, card := range s.cards {
		all[n].Card = card
		if len(s.machine.Said) == len(s.cards) { // else it is not known which is which: a guest puts emulated ones away
			all[n].said = s.machine.Said[n]
		}
	}
	return all
}

// deafness is how long a guest may take to hear after it went on. A card that it does not use never does.
const deafness = 10 * time.Second

// repeatEvery is how often it is looked whether it can.
const repeatEvery = 10 * time.Millisecond

// repeatSoon calls repeat until that is done.
func (i *instance) repeatSoon() {
	if len(i.deaf) == 0 {
		return
	}
	time.AfterFunc(repeatEvery, func() {
		i.v.d.call(func() {
			if i.v.instance == i {
				i.repeat()
				i.repeatSoon()
			}
		})
	})
}

// repeat asks a guest that went on here again what its clients asked last, on each card as soon as it can hear that.
func (i *instance) repeat() {
	late := time.Since(i.since) > deafness
	i.deaf = slices.DeleteFunc(i.deaf, func(card deafCard) bool {
		questions, done, err := card.Repeat(card.said)
		i.v.failed("ask the guest again what its clients asked", err)
		if questions > 0 {
			i.v.d.log.Info("asked the guest again what its clients had asked", "vm", i.v.definition.Name, "questions", questions, "answers", len(card.said))
		}
		if done = done || err != nil || late; done {
			i.v.d.loop.beside(func() { i.v.failed("hear no more what clients ask", card.Hear(hypervisor.Tunnel{})) })
		}
		return done
	})
}

// leaveTwin lets go of the memory of the twin that the instance was. That takes the host's processor for a while, which the guest needs when it goes on.
func (i *instance) leaveTwin() {
	if i.ctx.Err() == nil {
		i.closeTwin()
	}
}

func (i *instance) closeTwin() {
	if i.was != nil {
		i.v.failed("close the twin", i.was.Close())
		i.was = nil
	}
}
