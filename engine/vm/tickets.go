package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// tickets is what a secondary knows of the tickets with which its kernel answers barriers. runner.Tickets describes them.
//
//	none ── an acknowledgement with FlagOn ──► issued ── EffectWithdraw ──► being withdrawn ── EventWithdrawn ──► none
//
// The kernel may answer only what this engine would acknowledge, and a takeover is proposed only in the state none (R2).
type tickets struct {
	// The barriers that they are for. session is 0 if none are issued.
	primary model.NodeID
	session uint64
	gen     model.Gen

	withdrawal uint64 // ID of the newest EffectWithdraw, until it is answered
}

func (t *tickets) withdrawn(id uint64) {
	if id == t.withdrawal {
		t.withdrawal = 0
	}
}

// noteTickets follows the answer to a barrier, with which the runner may issue tickets.
func (v *VM) noteTickets(barrier *model.Message) {
	if barrier.Flags.Has(model.FlagOn) && v.pairing.secondary.Acknowledges(barrier.Session, barrier.Gen) {
		t := &v.tickets
		t.primary, t.session, t.gen = barrier.From, barrier.Session, barrier.Gen
	}
}

// reviewTickets withdraws the tickets if a barrier of theirs would no longer be acknowledged: see fromPrimary.
func (v *VM) reviewTickets() {
	t, replica := &v.tickets, v.disk.replica
	if t.session == 0 {
		return
	}
	standsBy := v.cfg.Primary == t.primary && v.instance.state == absent
	follows := replica != nil && replica.Session() == t.session
	if !standsBy || !follows || !v.pairing.secondary.Acknowledges(t.session, t.gen) {
		v.withdrawTickets()
	}
}

// withdrawTickets has the runner delete the tickets, if any are issued.
func (v *VM) withdrawTickets() {
	if v.tickets.session == 0 || planted.On(planted.TicketsKept) {
		return
	}
	v.tickets = tickets{withdrawal: v.node.Token()}
	v.out().Add(model.EffectWithdraw, v.id).ID = v.tickets.withdrawal
}
