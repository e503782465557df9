package runner

import (
	"time"

	"holdfast/engine/model"
)

const (
	// AnswerTimeout is how long a primary waits for the answer to a ticket, before it sends the barrier to the secondary's daemon.
	AnswerTimeout = 10 * time.Millisecond
	// After such a miss it does without tickets for a time that doubles from the first to the second of these.
	shortestTicketPause, longestTicketPause = 100 * time.Millisecond, time.Minute
)

// Tickets decides on the primary which barriers of one VM the secondary's kernel may answer, so that its daemon need not wake up. A
// ticket, T, is a pair of secrets: a question, and the answer with which that kernel replies for as long as it has the ticket.
//
//	primary                      secondary's kernel       secondary's daemon
//	   ├──barrier 7, FlagOn──────────────────────────────────────►│
//	   │◄──────────────────────────────┼◄─tickets─────────────────┤ ack 7, with the tickets
//	   ├──mark 8, question────────────►│                          │
//	   │◄───────────────────────answer─┤ counts as ack 8          │
//	   │                               │◄─EffectWithdraw──────────┤ before it proposes a takeover
//
// An answer proves that the secondary had not begun a takeover when the output was marked, provided that nobody could know its question
// before (R2). So no ticket is spent twice, not even if the message that brought it is repeated. Times affect only speed (R8).
type Tickets[T any] struct {
	// Recheck is the time after the newest acknowledgement of the secondary's daemon for which its kernel may answer. The next barrier then
	// goes to the daemon, so that one which hangs is noticed (R14).
	Recheck time.Duration

	newest    barrier // that the engine has sent
	requested bool    // it asked for tickets, and has had no acknowledgement

	stock             []T
	issuedFor         barrier // whose acknowledgement brought the stock
	issuerIncarnation uint64
	confirmedAt       model.Time

	pause       time.Duration // after the newest miss; 0: an answer has come since
	pausedUntil model.Time
}

// barrier identifies one.
type barrier struct {
	secondary model.NodeID
	session   uint64
	gen       model.Gen
	epoch     model.Epoch
}

// Spend is called when the MsgBarrier m is due to be sent. With a ticket, the runner sends its question instead, and then calls Answered
// or Missed. Without one it sends m, in which Spend may have asked for tickets.
func (t *Tickets[T]) Spend(now model.Time, m *model.Message) (ticket T, ok bool) {
	b := barrier{m.To, m.Session, m.Gen, m.Epoch}
	if b.session == t.newest.session && b.epoch <= t.newest.epoch {
		return ticket, false // it is a repetition
	}
	t.newest, t.requested = b, false
	if from := t.issuedFor; from.secondary != b.secondary || from.session != b.session || from.gen != b.gen {
		t.stock = nil
	}
	wantsLease := m.Count != 0
	switch {
	case wantsLease || now < t.pausedUntil:
	case len(t.stock) == 0:
		m.Flags |= model.FlagOn
		t.requested = true
	case now.Sub(t.confirmedAt) < t.Recheck:
		ticket, t.stock = t.stock[0], t.stock[1:]
		return ticket, true
	}
	return ticket, false
}

// Acknowledged takes a MsgAck of the secondary's daemon, and the tickets that came with it.
func (t *Tickets[T]) Acknowledged(now model.Time, ack *model.Message, tickets []T) {
	if (barrier{ack.From, ack.Session, ack.Gen, ack.Epoch}) != t.newest {
		return
	}
	t.confirmedAt = now
	if t.requested {
		t.stock, t.issuedFor, t.issuerIncarnation, t.requested = tickets, t.newest, ack.Incarnation, false
	}
}

// Answered returns the acknowledgement that the engine gets for the barrier m, whose question has had the right answer.
func (t *Tickets[T]) Answered(m *model.Message) model.Message {
	t.pause = 0
	return model.Message{
		Kind: model.MsgAck, From: m.To, To: m.From, Incarnation: t.issuerIncarnation, VM: m.VM, Gen: m.Gen, Epoch: m.Epoch, Session: m.Session,
	}
}

// Missed takes that a question has had no answer within AnswerTimeout. The runner sends its barrier after all. Missed reports whether
// the pause has just reached its limit, because no question gets through.
func (t *Tickets[T]) Missed(now model.Time) (persistent bool) {
	before := t.pause
	t.pause = min(max(2*t.pause, shortestTicketPause), longestTicketPause)
	t.stock, t.pausedUntil = nil, now.Add(t.pause) // they may have been withdrawn
	return t.pause == longestTicketPause && before != t.pause
}
