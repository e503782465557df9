package overrides

import (
	"encoding/json"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// keepRevocations notes that the revocations in a state which an override or a restore has made void have to be repeated.
func (t *Tracker) keepRevocations(void *pool.State) {
	// A power cut can make a member forget that its last entries were committed. To repeat a revocation that was not does no harm.
	knewMore := t.atStart != nil && t.atStart.Applied() > void.Applied()
	switch {
	case knewMore && forkIndex(t.atStart, t.node.Pool()) != 0:
		void = t.atStart
	case knewMore && forkIndex(void, t.node.Pool()) == 0: // after a restore, nothing shows which of the two logs it is from
		t.own.Revoking = append(t.own.Revoking, t.atStart.Snapshot())
	}
	t.atStart = nil
	t.own.Revoking = append(t.own.Revoking, void.Snapshot())
}

// repeatRevocations repeats those of the oldest state that is noted, and then forgets it. It is not for the loop.
func (t *Tracker) repeatRevocations() error {
	var void *pool.State
	var fork uint64
	var overridden bool
	var members []string
	err := t.node.Do(func() {
		if len(t.own.Revoking) == 0 || !t.node.Decides() {
			return
		}
		state, err := t.node.Pool().Decode(t.own.Revoking[0])
		if err != nil {
			t.node.Log().Error("cannot tell which revocations an override has undone", "error", err)
			t.forgetRevocations()
			return
		}
		void, fork = state, forkIndex(state, t.node.Pool())
		if overridden = fork != 0; !overridden {
			fork = earliestFork(void, t.node.Pool())
		}
		// One that responds may run VMs by now, so that decision is an operator's.
		heard, _ := t.node.Reach()
		members = revivedMembers(void, t.node.Pool(), fork, t.node.Pool().Members().All()&^heard.With(t.node.Self()))
	})
	if void == nil {
		return err
	}
	if err := t.cfg.RepeatRevocations(t.node.Context(), void, overridden); err != nil {
		return err
	}
	if err := t.cfg.Cluster.RepeatRedemptions(t.node.Context(), void, fork); err != nil {
		return err
	}
	for _, name := range members {
		if err := t.cfg.RemoveMember(t.node.Context(), name); err != nil { // the to-do names it
			t.node.Log().Warn("cannot remove a member that an override has brought back", "member", name, "reason", err)
		}
	}
	if err := t.node.Context().Err(); err != nil {
		return err
	}
	return t.node.Do(t.forgetRevocations)
}

func (t *Tracker) forgetRevocations() {
	t.own.Revoking = slices.Delete(t.own.Revoking, 0, 1)
	t.save()
}

// revivedMembers returns the names of those among some members of valid that had left in void.
func revivedMembers(void, valid *pool.State, fork uint64, among model.NodeSet) (names []string) {
	if void.Applied() < fork {
		return nil
	}
	for id := range (among &^ void.Members().All()).All() {
		var m node.MemberDocument
		document := valid.Document(model.DocumentKey{Node: id, Number: node.DocumentMember})
		if document.Revision < fork && json.Unmarshal([]byte(document.Data), &m) == nil {
			names = append(names, m.Name)
		}
	}
	return names
}
