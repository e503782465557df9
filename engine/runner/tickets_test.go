package runner

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// ticketPrimary sends the barriers of one session.
type ticketPrimary struct {
	Tickets[int]
	now     model.Time
	barrier model.Message
}

// stocked returns one that has just got tickets.
func stocked(t *testing.T, tickets ...int) *ticketPrimary {
	p := &ticketPrimary{barrier: model.Message{Kind: model.MsgBarrier, From: 1, To: 2, VM: 3, Gen: 4, Session: 5}}
	p.Recheck = time.Second
	require.Equal(t, asksForTickets, p.next())
	p.acknowledge(tickets...)
	return p
}

// What send returns for a barrier that goes to the daemon.
const plain, asksForTickets = 0, -1

func (p *ticketPrimary) next() int {
	p.barrier.Epoch++
	return p.send()
}

func (p *ticketPrimary) send() int {
	m := p.barrier
	ticket, _ := p.Spend(p.now, &m)
	if m.Flags.Has(model.FlagOn) {
		return asksForTickets
	}
	return ticket
}

func (p *ticketPrimary) ack() model.Message {
	b := &p.barrier
	return model.Message{Kind: model.MsgAck, From: b.To, To: b.From, Incarnation: 9, VM: b.VM, Gen: b.Gen, Epoch: b.Epoch, Session: b.Session}
}

func (p *ticketPrimary) acknowledge(tickets ...int) { p.Acknowledged(p.now, new(p.ack()), tickets) }

func TestTicketsAreSpentOnce(t *testing.T) {
	p := stocked(t, 11, 12)
	issuing := p.ack()
	require.Equal(t, 11, p.next())
	require.Equal(t, p.ack(), p.Answered(&p.barrier))
	require.Equal(t, plain, p.send(), "a repetition goes to the daemon")
	p.Acknowledged(p.now, &issuing, []int{11, 12})
	require.Equal(t, 12, p.next())
	require.Equal(t, asksForTickets, p.next())
	p.Acknowledged(p.now, &issuing, []int{11, 12})
	require.Equal(t, asksForTickets, p.next())
}

func TestTicketsAreForOnePair(t *testing.T) {
	for name, change := range map[string]func(*model.Message){
		"secondary":  func(m *model.Message) { m.To++ },
		"session":    func(m *model.Message) { m.Session++ },
		"generation": func(m *model.Message) { m.Gen++ },
	} {
		p := stocked(t, 11)
		change(&p.barrier)
		require.Equal(t, asksForTickets, p.next(), name)
	}
}

func TestOnlyTheDaemonGrantsALease(t *testing.T) {
	p := stocked(t, 11)
	p.barrier.Count = 1000
	require.Equal(t, plain, p.next())
}

func TestAnswersDoNotReplaceTheDaemon(t *testing.T) {
	p := stocked(t, 11, 12)
	p.now = p.now.Add(p.Recheck - 1)
	require.Equal(t, 11, p.next())
	p.Answered(&p.barrier)
	p.now++
	require.Equal(t, plain, p.next())
	p.acknowledge()
	require.Equal(t, 12, p.next())
}

func TestMissesPauseTickets(t *testing.T) {
	p := stocked(t, 11, 12)
	persistent := 0
	missAndWait := func(pause time.Duration) {
		require.Equal(t, 11, p.next())
		if p.Missed(p.now) {
			persistent++
		}
		p.now = p.now.Add(pause - 1)
		require.Equal(t, plain, p.next())
		p.now++
		require.Equal(t, asksForTickets, p.next())
		p.acknowledge(11, 12)
	}
	for i := range 12 {
		missAndWait(min(shortestTicketPause<<i, longestTicketPause))
	}
	require.Equal(t, 1, persistent)
	p.Answered(&p.barrier)
	missAndWait(shortestTicketPause)
}
