package guestnet

import (
	"net/netip"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/network/echo"
)

// recheckEvery is runner.Tickets.Recheck.
const recheckEvery = time.Second

// asking is the primary's side of the barriers that the secondary's kernel answers.
type asking struct {
	tickets runner.Tickets[echo.Ticket] // they belong to the loop

	// The rest belongs to the plugs worker.
	asker    *echo.Asker // nil: none is open
	from, to string      // its addresses
}

// AskKernel sends the question of a ticket in place of the barrier m, and reports whether it does. If the answer does not come, it calls
// send with the barrier. Otherwise m, which may now ask for tickets, is left to the caller.
func (p *Port) AskKernel(l model.Link, m *model.Message, send func(l model.Link, m *model.Message, alone bool)) bool {
	n, tickets := p.env.Node, &p.asking.tickets
	if p.output == nil {
		return false // a mirror without a guest
	}
	tickets.Recheck = recheckEvery
	ticket, ok := tickets.Spend(n.Now(), m)
	if !ok {
		return false
	}
	barrier, from, to := *m, n.Member(n.Self()).Addresses[l], n.Member(m.To).Addresses[l]
	p.plugs.Add(func() {
		err := p.asking.ask(from, to, ticket)
		p.continueInLoop(func() {
			if err == nil {
				n.Step(&model.Event{Kind: model.EventMessage, Link: l, Message: tickets.Answered(&barrier)})
				return
			}
			if persistent := tickets.Missed(n.Now()); persistent {
				n.Log().Warn("the secondary's kernel does not answer barriers in time, so its daemon has to; check that UDP reaches its address",
					"vm", p.env.Name, "address", to, "reason", err)
			}
			send(l, &barrier, n.Inline())
		})
	})
	return true
}

// Acknowledged takes the tickets out of a MsgAck, before the engine gets it.
func (p *Port) Acknowledged(m *model.Message) {
	p.asking.tickets.Acknowledged(p.env.Node.Now(), m, echo.Decode(m.Data))
	m.Data = nil
}

func (a *asking) ask(from, to string, ticket echo.Ticket) error {
	if a.asker == nil || a.from != from || a.to != to {
		if err := a.dial(from, to); err != nil {
			return err
		}
	}
	err := a.asker.Ask(ticket, runner.AnswerTimeout)
	if err != nil {
		a.hangUp() // the sockets may be at fault, and a late answer is of no use
	}
	return err
}

func (a *asking) dial(from, to string) error {
	a.hangUp()
	here, err := netip.ParseAddrPort(from)
	if err != nil {
		return err
	}
	there, err := netip.ParseAddrPort(to)
	if err != nil {
		return err
	}
	a.from, a.to = from, to
	a.asker, err = echo.Dial(here.Addr(), there)
	return err
}

func (a *asking) hangUp() {
	if a.asker != nil {
		_ = a.asker.Close() // it has nothing to lose
		a.asker = nil
	}
}
