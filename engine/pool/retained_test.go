package pool

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestRetainedHost(t *testing.T) {
	dismissal := Change{Kind: KindLeave, By: 2, Node: 2, KeepCopy: true, Override: true}
	var s *State
	// apply takes both the change and the state through their encodings.
	apply := func(change Change) error {
		decoded, err := Decode(change.Encode())
		require.NoError(t, err)
		refused := s.Apply(s.Applied()+1, decoded).Refused
		s, err = Restore(s.Snapshot())
		require.NoError(t, err)
		return refused
	}
	replaceHost2 := func() {
		s = New(Members{Hosts: model.Nodes(1, 2, 3)})
		require.NoError(t, apply(Change{Kind: KindCreate, VM: 1, By: 1, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2)}))
		require.NoError(t, apply(Change{Kind: KindLeave, By: 1, Node: 2, KeepCopy: true}))
		require.NoError(t, apply(Change{Kind: KindRehome, VM: 1, Expect: 1, By: 1, Homes: model.Nodes(1, 3)}))
		require.Equal(t, Members{Hosts: model.Nodes(1, 2, 3), Leaving: model.Nodes(2), Retained: model.Nodes(2)}, s.Members())
		require.Equal(t, model.Protocol12, s.Format())
	}

	replaceHost2()
	require.NoError(t, apply(dismissal))
	require.Equal(t, Members{Hosts: model.Nodes(1, 3)}, s.Members())
	require.Less(t, s.Format(), model.Protocol12)

	replaceHost2()
	require.NoError(t, apply(Change{Kind: KindJoin, By: 1, Node: 2}))
	require.ErrorIs(t, apply(dismissal), ErrMember, "the leave was cancelled")
	require.Equal(t, Members{Hosts: model.Nodes(1, 2, 3)}, s.Members())

	replaceHost2()
	require.NoError(t, apply(Change{Kind: KindStart, VM: 1, Expect: 2, By: 2, Node: 2, Homes: model.Nodes(2, 3), Override: true, Relaxed: true}))
	require.ErrorIs(t, apply(dismissal), ErrLeaving, "it has the only copy")
}

func TestRecoveryCopyMoves(t *testing.T) {
	p := newRelaxedPool(t)
	p.must(addOn(3))
	move := addOn(4)
	require.ErrorIs(t, p.apply(move), ErrRecovery, "as an earlier release decides it")
	move.KeepCopy = true
	require.Equal(t, model.Protocol12, move.Format())
	p.must(move)
	require.Equal(t, model.Nodes(1, 2, 4), p.VM(1).Hosts())
	require.Empty(t, p.VM(1).Former)
	require.Equal(t, p.VM(1).Gen, p.VM(1).History)
}

func TestFormerHomeIsReplaced(t *testing.T) {
	p := newRelaxedPool(t)
	replace := addOn(1)
	replace.KeepCopy, replace.Homes = true, model.Nodes(1, 4)
	p.must(addOn(3))
	require.ErrorIs(t, p.apply(replace), ErrRecovery, "the VM has not failed over")
	p.must(Change{Kind: KindFailOver, By: 3, Node: 3})
	history := p.VM(1).History
	p.must(replace)
	replacedIn := p.VM(1).Gen
	require.Equal(t, history, p.VM(1).History, "the recovery copy goes on")
	require.Equal(t, model.Nodes(1, 4), p.VM(1).Former)
	replace.Homes = model.Nodes(1, 3)
	require.ErrorIs(t, p.apply(replace), ErrHomes)
	p.must(Change{Kind: KindFailBack, By: 3, Node: 1})
	require.Equal(t, replacedIn, p.VM(1).HomeSince(4), "an earlier copy there is void")
}
