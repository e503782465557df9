package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// The host with a guest's twin hears what clients ask the guest, so that they need not ask again after a takeover (package overhear):
//
//	instance: Tell ─► standby: Hear, and Forget with each checkpoint ─► its host is overdue: Alert ─► it goes on: Repeat

// tendQuestions makes that as it should be. It is called with each glance, and follows the networks between the hosts.
func (v *vm) tendQuestions() {
	c, want := v.d.node.Pool().VM(v.id), hypervisor.Tunnel{}
	paired := c.Protection() == model.LevelFT && !c.Exposed() && !v.d.cfg.Quiet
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
	case i == nil && s != nil && s.stands() && c.Primary != v.d.cfg.Engine.ID:
		s.tendAlert(c.Primary)
	}
}

// tendAlert has the twin's cards listen while the guest's host is overdue. Switches flood what they cannot bring to a dead port, and the guest
// would have to wait for this work later. Nothing is kept that has become old.
func (s *standby) tendAlert(host model.NodeID) {
	d := s.v.d
	if alert := d.overdue(host) && d.node.Silence(host) < d.cfg.Engine.Timing.SuspectAfter+deafness; alert != s.alert {
		s.alert = alert
		d.loop.beside(func() {
			s.v.each(s.cards, "listen for the guest's clients", func(card hypervisor.Card) error { return card.Alert(alert) })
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

// undisturbed is how long a guest has the host's processors for its first answers, before devices are taken away.
const undisturbed = time.Second

// repeat asks a guest that went on here again what its clients asked last, on each card as soon as it can hear that.
func (i *instance) repeat() {
	for _, card := range i.deaf {
		go func() {
			i.repeatOn(card)
			i.v.d.call(func() { i.deaf = slices.DeleteFunc(i.deaf, func(c deafCard) bool { return c.Card == card.Card }) })
		}()
	}
}

func (i *instance) repeatOn(card deafCard) {
	ctx, cancel := context.WithTimeout(i.ctx, deafness)
	defer cancel()
	questions, err := card.Repeat(ctx, card.said)
	select {
	case <-time.After(undisturbed):
	case <-i.ctx.Done():
		return // its cards go with it
	}
	if questions > 0 {
		i.v.d.log.Info("asked the guest again what its clients had asked", "vm", i.v.definition.Name, "questions", questions, "answers", len(card.said))
	}
	i.v.failed("ask the guest again what its clients asked", errors.Join(err, card.Hear(hypervisor.Tunnel{})))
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
