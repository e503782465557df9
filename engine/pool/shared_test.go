package pool

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

// onlyTheHolderStarts demands that a VM on shared storage changes hands by a claim, a release or an operator only.
// Whoever claimed it has to start it before it is passed on.
func onlyTheHolderStarts(t *rapid.T, before, after Config, change Change) {
	moved := after.Primary != before.Primary
	switch change.Kind {
	case KindStart:
		require.Equal(t, change.Node, after.Primary)
		require.True(t, !moved && change.By == before.Primary || change.Override)
	case KindClaim:
		require.True(t, moved && change.By == after.Primary)
	case KindRelease:
		require.True(t, moved && change.By == before.Primary && before.Cause != KindClaim)
	case KindRehome:
		require.True(t, !moved && change.By == before.Primary && before.Cause != KindClaim && change.Format() == model.Protocol12)
	case KindBump:
		require.True(t, !moved && before.Cause != KindClaim)
	default:
		t.Fatalf("%v changed a VM on shared storage", change.Kind)
	}
}

func TestCheckShared(t *testing.T) {
	held := Config{VM: 7, Gen: 5, Level: model.LevelRestart, Shared: true, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2, InSync: model.Nodes(1, 2), Cause: KindStart, By: 1}
	claimed := held
	claimed.Primary, claimed.Secondary, claimed.Cause, claimed.By = 2, 1, KindClaim, 2
	proposed := func(kind Kind, by, node model.NodeID) Change {
		return Change{Kind: kind, VM: 7, Expect: 5, By: by, Node: node}
	}
	override := proposed(KindStart, 2, 2)
	override.Override = true
	for _, c := range []struct {
		name    string
		cur     Config
		change  Change
		primary model.NodeID // 0: refused
		err     error
	}{
		{"start by the holder", held, proposed(KindStart, 1, 1), 1, nil},
		{"start by the other", held, proposed(KindStart, 2, 2), 0, ErrHolder},
		{"start of the holder by the other", held, proposed(KindStart, 2, 1), 0, ErrHolder},
		{"start by a stranger", held, proposed(KindStart, 3, 3), 0, ErrNotHome},
		{"start by an operator", held, override, 2, nil},
		{"claim", held, proposed(KindClaim, 2, 2), 2, nil},
		{"claim by the holder", held, proposed(KindClaim, 1, 1), 0, ErrProposer},
		{"claim by a stranger", held, proposed(KindClaim, 3, 3), 0, ErrProposer},
		{"claim for another", held, proposed(KindClaim, 1, 2), 0, ErrProposer},
		{"start after a claim", claimed, proposed(KindStart, 2, 2), 2, nil},
		{"start by the old holder", claimed, proposed(KindStart, 1, 1), 0, ErrHolder},
		{"claim back", claimed, proposed(KindClaim, 1, 1), 1, nil},
		{"release", held, proposed(KindRelease, 1, 2), 2, nil},
		{"release by the other", held, proposed(KindRelease, 2, 2), 0, ErrProposer},
		{"release to oneself", held, proposed(KindRelease, 1, 1), 0, ErrNotHome},
		{"release of what was claimed", claimed, proposed(KindRelease, 2, 1), 0, ErrHolder},
		{"bump", held, proposed(KindBump, 1, 0), 1, nil},
		{"bump of what was claimed", claimed, proposed(KindBump, 2, 0), 0, ErrHolder},
		{"attach", held, proposed(KindAttach, 1, 2), 0, ErrShared},
		{"detach", held, proposed(KindDetach, 1, 2), 0, ErrShared},
		{"promote", held, proposed(KindPromote, 2, 2), 0, ErrShared},
		{"level", held, proposed(KindLevel, 1, 1), 0, ErrShared},
		{"rehome", held, proposed(KindRehome, 1, 3), 0, ErrShared},
		{"claim of a mirrored VM", restart, proposed(KindClaim, 2, 2), 0, ErrLevel},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := Check(c.cur, c.change)
			require.ErrorIs(t, err, c.err)
			if c.err != nil {
				return
			}
			want := heldBy(c.cur, c.primary)
			want.Gen, want.Cause, want.By = 6, c.change.Kind, c.change.By
			require.Equal(t, want, got)
			require.NoError(t, got.Validate())
		})
	}
}

func TestCreateShared(t *testing.T) {
	s := New(three)
	create := Change{Kind: KindCreate, VM: 1, By: 1, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2), Shared: true}
	require.ErrorIs(t, s.Apply(1, create).Refused, ErrShared)
	create.Level = model.LevelRestart
	require.True(t, s.Apply(2, create).OK)
	require.Equal(t, Config{
		VM: 1, Gen: 1, Level: model.LevelRestart, Shared: true, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2,
		InSync: model.Nodes(1, 2), Cause: KindCreate, By: 1,
	}, s.VM(1))
	bytes := s.Snapshot()
	require.Equal(t, byte(model.Protocol2), bytes[0], "the first version has no shared storage")
	require.Equal(t, byte(model.Protocol2), create.Encode()[0])
	require.Equal(t, byte(model.Protocol1), Change{Kind: KindStart, VM: 1, Expect: 1, By: 1, Node: 1}.Encode()[0])
	_, err := Decode(append([]byte{model.Protocol1}, create.Encode()[1:]...))
	require.ErrorIs(t, err, ErrChange)
	require.ErrorIs(t, s.Apply(3, Change{Kind: KindRenew, By: 4}).Refused, ErrProposer, "a witness runs nothing")
	require.True(t, s.Apply(4, Change{Kind: KindRenew, By: 1, Expect: 9}).OK)
	s.applied = 2
	require.Equal(t, bytes, s.Snapshot(), "a renewal changes nothing")
	require.ErrorIs(t, s.Apply(5, Change{Kind: KindLeave, By: 1, Node: 2}).Refused, ErrShared)
}

func TestRehomeShared(t *testing.T) {
	s := New(three)
	apply := func(change Change) error {
		change.VM, change.Expect = 1, s.VM(1).Gen
		decoded, err := Decode(change.Encode())
		require.NoError(t, err)
		refused := s.Apply(s.Applied()+1, decoded).Refused
		s, err = Restore(s.Snapshot())
		require.NoError(t, err)
		return refused
	}
	rehome := func(by model.NodeID, homes ...model.NodeID) error {
		return apply(Change{Kind: KindRehome, By: by, Homes: model.Nodes(homes...), Shared: true})
	}
	require.NoError(t, apply(Change{Kind: KindCreate, By: 1, Node: 1, Level: model.LevelRestart, Homes: model.Nodes(1, 2), Shared: true}))
	require.ErrorIs(t, rehome(2, 2, 3), ErrProposer)
	require.ErrorIs(t, rehome(1, 2, 3), ErrNotHome)
	require.NoError(t, apply(Change{Kind: KindClaim, By: 2, Node: 2}))
	require.ErrorIs(t, rehome(2, 2, 3), ErrHolder, "host 1 may still write")
	require.NoError(t, apply(Change{Kind: KindStart, By: 2, Node: 2}))
	require.NoError(t, rehome(2, 2, 3))
	require.ErrorIs(t, apply(Change{Kind: KindClaim, By: 1, Node: 1}), ErrProposer)
	require.NoError(t, apply(Change{Kind: KindClaim, By: 3, Node: 3}))
	require.True(t, s.Apply(s.Applied()+1, Change{Kind: KindLeave, By: 2, Node: 1}).OK)
}
