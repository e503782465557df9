package overrides

import (
	"context"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/pool/cluster"
)

const methodState = "overrides.state"

// Survey has a snapshot of the pool's state from each member that has answered.
type Survey [model.MaxNode + 1][]byte

// Survey asks some members for their state. It is not for the loop.
func (t *Tracker) Survey(ctx context.Context, members model.NodeSet) *Survey {
	var survey Survey
	// VMs are down while an override waits, and a member that has just failed may not be suspected yet.
	var timeout time.Duration
	if t.node.Do(func() { timeout = t.node.Settings().Timing.SuspectAfter / 2 }) != nil {
		return &survey
	}
	var calls sync.WaitGroup
	for id := range members.All() {
		calls.Go(func() {
			snapshot, err := cluster.Ask[struct{}, []byte](ctx, t.cfg.Cluster, id, methodState, &struct{}{}, timeout)
			if err == nil {
				survey[id] = *snapshot
			}
		})
	}
	calls.Wait()
	return &survey
}

func (t *Tracker) answerState(context.Context, model.NodeID, *struct{}) (*[]byte, error) {
	var snapshot []byte
	err := t.node.Do(func() { snapshot = t.node.Pool().Snapshot() })
	return &snapshot, err
}

// Preview returns what the members of a survey would report after an override that continues from the state next, and which
// members those are.
func (s *Survey) Preview(next *pool.State) (changes []Change, answered model.NodeSet) {
	for id := range next.Members().All().All() {
		state, err := next.Decode(s[id])
		if err != nil {
			continue
		}
		answered = answered.With(id)
		if state.Applied() > next.Applied() {
			changes = merge(changes, compare(state, next, next.Applied()+1, id)...)
		}
	}
	return changes, answered
}
