package runner

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// allFacts returns every combination of facts, also those that no runner can find.
func allFacts() (all []CopyFacts) {
	fields := reflect.TypeFor[CopyFacts]().NumField()
	for bits := range 1 << fields {
		var f CopyFacts
		for i := range fields {
			reflect.ValueOf(&f).Elem().Field(i).SetBool(bits>>i&1 == 1)
		}
		all = append(all, f)
	}
	return all
}

// The rules are stated about the facts, so they check both the table and the order in which State weighs the facts.
func TestWholeLifeCycleKeepsR11(t *testing.T) {
	states, actions := map[CopyState]bool{}, map[CopyAction]bool{}
	for _, f := range allFacts() {
		for request := range copyRequests {
			action := f.State().Next(request)
			states[f.State()], actions[action] = true, true
			rule := func(text string, applies, holds bool) {
				require.True(t, !applies || holds, "%s: request %d gives action %d for %+v", text, request, action, f)
			}
			is := func(some ...CopyAction) bool { return slices.Contains(some, action) }
			opening, writes := request <= OpenForResync, is(ActionBegin, ActionCreate, ActionOpen, ActionAccept)
			ours := !f.OtherVM && !f.Ahead && !f.Unconfirmed
			claimed := !f.Unclaimed && !f.Unrecognized && !f.Reused
			ordinary := ours && claimed && !f.Changed && !f.OtherMember

			rule("each cell has an action", true, action != 0)
			rule("only claimed and recognized disks are opened", writes, opening && ours && claimed)
			rule("no copy is made over another", is(ActionBegin, ActionCreate), !f.Exists)
			rule("only a new VM begins a history", is(ActionBegin), request == OpenNew)
			rule("no resync overwrites a change from dom0", f.Exists && f.Changed && request == OpenForResync, !writes)
			rule("erasing needs proof or an operator", is(ActionErase), ours && request >= RemoveObsolete)
			rule("proof covers only a copy as this member left it", is(ActionErase) && request == RemoveObsolete && !f.Unclaimed, ordinary)
			rule("a copy in sync is never given up", request == OpenInSync, !is(ActionSetAside, ActionErase, ActionUseFiles, ActionFindSource))
			rule("a diverged copy stays", request == RemoveDiverged && f.Exists && ours, is(ActionKeep))
			rule("an ordinary copy opens", ordinary && opening, writes)
			rule("an obsolete one goes", ordinary && f.Exists && request >= RemoveObsolete, is(ActionErase))
		}
	}
	assert.Len(t, states, int(copyStates))
	assert.Len(t, actions, int(ActionUseFiles))
}

// R9: unless the log or an operator is awaited, a few actions take any state to a copy that can be resynced.
func TestEveryStateLeadsToAResync(t *testing.T) {
	for _, start := range allFacts() {
		f, request := start, OpenForResync
		for steps, done := 0, false; !done; steps++ {
			require.Less(t, steps, 6, "%+v", start)
			action := f.State().Next(request)
			request = OpenForResync
			switch action {
			case ActionCatchUp:
				f.Unconfirmed = false
			case ActionFindSource:
				request = RemoveObsolete
			case ActionSetAside, ActionErase:
				f = CopyFacts{Unclaimed: true}
			case ActionUseFiles:
				f = CopyFacts{}
			case ActionRefuse:
				require.True(t, f.Ahead || f.Unrecognized, "%+v", start)
				done = true
			default:
				require.Contains(t, []CopyAction{ActionCreate, ActionOpen}, action)
				done = true
			}
		}
	}
}

func TestPlacementSince(t *testing.T) {
	const host, claimedIn = 1, 5
	homes, others := model.Nodes(1, 2), model.Nodes(2, 3)
	for name, c := range map[string]struct {
		now  pool.Config
		want Placement
	}{
		"still a home":               {pool.Config{Gen: 9, Homes: homes, Since: [2]model.Gen{5, 8}}, PlacementContinued},
		"the log is behind":          {pool.Config{Gen: 4, Homes: others}, PlacementContinued},
		"moved away":                 {pool.Config{Gen: 9, Homes: others}, PlacementEnded},
		"moved away and back":        {pool.Config{Gen: 9, Homes: homes, Since: [2]model.Gen{8}}, PlacementEnded},
		"back as the recovery host":  {pool.Config{Gen: 9, Homes: others, Recovery: 1, History: 8}, PlacementEnded},
		"forced back":                {pool.Config{Gen: 9, Homes: homes, Since: [2]model.Gen{8}, InSync: model.Nodes(1)}, PlacementInterrupted},
		"a former home":              {pool.Config{Gen: 9, Homes: model.Nodes(3), Former: homes, Recovery: 1, History: 8}, PlacementInterrupted},
		"to the other site and back": {pool.Config{Gen: 9, Homes: homes, Recovery: 3, History: 8}, PlacementInterrupted},
		"overridden":                 {pool.Config{Gen: model.Gen(2).In(1), Homes: homes}, PlacementInterrupted},
	} {
		assert.Equal(t, c.want, PlacementSince(&c.now, host, claimedIn), name)
	}
}
