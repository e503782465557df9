package replace

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/vm/volume"
)

const (
	self, other model.NodeID = 1, 2
	// maxSteps is more than any path has.
	maxSteps = 25
)

// succeed changes a state as the pool and the host do if an action succeeds, and nothing else interferes.
func (s *state) succeed(a action) {
	s.progress = max(s.progress, leadsTo[a])
	switch a {
	case wait:
		s.mustWait, s.mustNotStart = false, false
		s.disks.began, s.disks.written = s.chosen.Restore != "", s.chosen.Restore != ""
	case requestRestart:
		s.ownsRestart, s.restartPending, s.restartGen = true, true, s.vm.Gen
	case endRestart:
		s.restartPending = false
	case stop, stopInAnyGeneration:
		s.vm.Off, s.vm.Cause = true, pool.KindOff
		s.vm.Gen++
	case keep:
		s.disks.closed, s.disks.unchanged = true, true
	case decide:
		s.chosen = volume.KeptCopy{Host: self, Gen: s.vm.Gen, Restore: "stage"}
		s.choice, s.choicePending = s.chosen, true
	case renewChoice:
		s.choice.Gen = s.vm.Gen
	case returnToService:
		s.retired = false
	case start, switchOn:
		s.vm.Off, s.vm.Cause = false, pool.KindOn
		s.vm.Gen++
	case forceStart:
		s.vm.Off, s.vm.Cause, s.vm.Primary, s.choicePending = false, pool.KindStart, s.chosen.Host, false
		s.vm.Gen++
	}
}

// path returns the actions from a state on, including the one that ends the job. It gives up after maxSteps.
func path(s state) (actions []action) {
	for range maxSteps {
		a := next(&s).action
		if actions = append(actions, a); a == finish || a == fail {
			break
		}
		s.succeed(a)
	}
	return actions
}

func TestPaths(t *testing.T) {
	running := pool.Config{Gen: 5, Primary: self}
	off := pool.Config{Gen: 5, Primary: self, Off: true, Cause: pool.KindOff}
	offElsewhere := pool.Config{Gen: 5, Primary: other, Off: true, Cause: pool.KindOff}
	choice := volume.KeptCopy{Host: self, Gen: 5, Start: true}
	for name, test := range map[string]struct {
		from state
		want []action
	}{
		"revert": {
			state{replaces: true, vm: running},
			[]action{stage, verify, reserve, requestRestart, stopInAnyGeneration, keep, commit, decide, wait, pair, forceStart, endRestart, finish},
		},
		"restore of a VM that is off and out of service": {
			state{replaces: true, mustBeOff: true, vm: off, retired: true},
			[]action{stage, verify, reserve, keep, commit, decide, wait, pair, returnToService, forceStart, finish},
		},
		"restore of a VM that was started": {state{replaces: true, mustBeOff: true, vm: running}, []action{stage, verify, fail}},
		"revert that an operator's stop has ended": {
			state{replaces: true, progress: kept, ownsRestart: true, vm: off, disks: diskState{unchanged: true}}, []action{fail},
		},
		"keep-copy on the other home": {
			state{progress: paired, chosen: choice, choice: choice, choicePending: true, vm: offElsewhere}, []action{switchOn, forceStart, finish},
		},
		"restart":                     {state{vm: running}, []action{requestRestart, stop, start, endRestart, finish}},
		"restart of a VM that is off": {state{vm: off}, []action{fail}},
		"adopted restart":             {state{ownsRestart: true, restartPending: true, restartGen: 4, vm: off}, []action{start, endRestart, finish}},
	} {
		assert.Equal(t, test.want, path(test.from), name)
	}
}

// anyState also draws states that no job gets into. Its values are few, and mostly in order, so that it reaches the late steps.
func anyState(t *rapid.T) state {
	flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
	rarely := func(name string) bool { return rapid.IntRange(0, 4).Draw(t, name) == 2 }
	gen := func(name string) model.Gen { return rapid.SampledFrom([]model.Gen{5, 5, 6, 0}).Draw(t, name) }
	failure := func(name string) error {
		if rarely(name) {
			return errors.New(name)
		}
		return nil
	}
	choices := rapid.SampledFrom([]volume.KeptCopy{{}, {Host: self, Restore: "stage"}, {Host: self}, {Host: other, Restore: "another"}})
	s := state{
		progress: progress(rapid.IntRange(int(begun), int(started)).Draw(t, "progress")),
		replaces: flag("replaces"), mustBeOff: rarely("mustBeOff"), ownsRestart: flag("ownsRestart"), chosen: choices.Draw(t, "chosen"),
		retired: rarely("retired"), restartPending: flag("restartPending"), restartGen: gen("restartGen"), choicePending: flag("choicePending"),
		obstacle: failure("obstacle"), mustWait: rarely("mustWait"), mustNotStart: rarely("mustNotStart"),
		vm: pool.Config{
			Gen: gen("gen"), Off: flag("off"), Primary: rapid.SampledFrom([]model.NodeID{self, other}).Draw(t, "primary"),
			Cause:  rapid.SampledFrom([]pool.Kind{pool.KindOff, pool.KindOn, pool.KindStart}).Draw(t, "cause"),
			InSync: rapid.SampledFrom([]model.NodeSet{model.Nodes(self), model.Nodes(self, other)}).Draw(t, "inSync"),
		},
		disks: diskState{
			present: !rarely("absent"), closed: flag("closed"), unchanged: flag("unchanged"), began: flag("began"), written: flag("written"),
			interrupted: rarely("interrupted"), writeErr: failure("writeErr"), failure: failure("failure"),
		},
	}
	if s.choice = s.chosen; rarely("overtaken") {
		s.choice = choices.Draw(t, "choice")
	}
	s.choice.Gen = gen("choiceGen")
	return s
}

// statesPerCheck makes up for the few states from which a job decides or starts.
const statesPerCheck = 50

func TestNoStepEndangersData(t *testing.T) {
	seen := map[action]bool{}
	rapid.Check(t, func(t *rapid.T) {
		for range statesPerCheck {
			s := anyState(t)
			a := next(&s).action
			seen[a] = true
			switch a {
			case commit, decide:
				require.True(t, s.vm.Off, "the VM is on")
				require.True(t, s.progress >= kept && s.disks.unchanged, "the present data is not kept")
				require.NoError(t, s.obstacle)
				require.True(t, !s.ownsRestart || s.restartPending, "an operator has stopped the VM")
			case stopInAnyGeneration:
				require.True(t, s.progress == restartRequested && !s.mustBeOff, "nothing would start the VM again")
			case switchOn, forceStart:
				require.True(t, s.choicePending && s.choice.Host == s.chosen.Host && s.choice.Restore == s.chosen.Restore, "the log has another choice")
				require.True(t, s.chosen.Restore == "" || s.disks.written, "the disks are a mixture")
				require.False(t, s.vm.Off && s.mustNotStart)
			case start:
				require.True(t, s.restartPending, "the VM is to stay off")
			}
		}
	})
	for _, a := range []action{commit, decide, stopInAnyGeneration, switchOn, forceStart, start} {
		assert.True(t, seen[a], "no state has led to action %d", a)
	}
}

func TestEveryPathEnds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range statesPerCheck {
			actions := path(anyState(t))
			require.True(t, slices.Contains(actions, finish) || slices.Contains(actions, fail), "%v", actions)
		}
	})
}
