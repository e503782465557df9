package pool

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// A VM is switched on and redefined in one entry, so that no start can come between the two.
func TestOnWithADocument(t *testing.T) {
	s, key, index := New(three), model.DocumentKey{VM: 1, Number: 1}, uint64(0)
	apply := func(c Change) error {
		index++
		c.VM, c.By = 1, 2
		decoded, err := Decode(c.Encode())
		require.NoError(t, err)
		require.Equal(t, c, decoded)
		return s.Apply(index, c).Refused
	}
	small, large := model.Space{Extents: 4, ExtentSectors: 128}, model.Space{Extents: 9, ExtentSectors: 128}
	require.NoError(t, apply(Change{Kind: KindCreate, Level: model.LevelHA, Homes: model.Nodes(1, 2), Node: 1, Disk: small, Number: 1, Data: "old"}))
	require.ErrorIs(t, apply(Change{Kind: KindOn, Expect: 1, Number: 1, Data: "new"}), ErrNotOff)
	require.NoError(t, apply(Change{Kind: KindOff, Expect: 1}))
	require.ErrorIs(t, apply(Change{Kind: KindOn, Expect: 1, Number: 1, Data: "new"}), ErrStale)
	require.ErrorIs(t, apply(Change{Kind: KindOn, Expect: 2, Number: 1, Data: "new", Disk: small}), ErrSpace)
	require.Equal(t, "old", s.Document(key).Data)
	require.True(t, s.VM(1).Off)

	require.NoError(t, apply(Change{Kind: KindOn, Expect: 2, Number: 1, Data: "new", Disk: large}))
	require.Equal(t, "new", s.Document(key).Data)
	require.False(t, s.VM(1).Off)
	require.Equal(t, large, s.VM(1).Disk)
	require.Equal(t, model.Nodes(1), s.VM(1).InSync)
}

func TestOnIsStoredInTheOldestFormat(t *testing.T) {
	plain := Change{Kind: KindOn, VM: 1, Expect: 2, By: 2}
	require.Equal(t, model.Protocol3, plain.Format())

	stored, err := hex.DecodeString("081b0102020000000000000000" + "01036e6577" + "098001")
	require.NoError(t, err)
	decoded, err := Decode(stored)
	require.NoError(t, err)
	plain.Number, plain.Data, plain.Disk = 1, "new", model.Space{Extents: 9, ExtentSectors: 128}
	require.Equal(t, plain, decoded)
}

// Without a guest there is no checkpoint, so the copy of an ft VM joins with the protection of level ha.
func TestCopyJoinsAStoppedVMWithoutMemory(t *testing.T) {
	off := Config{VM: 1, Gen: 5, Level: model.LevelFT, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1), Off: true}
	change := Change{Kind: KindAttach, VM: 1, Expect: 5, By: 1, Node: 2}
	_, err := Check(off, change)
	require.ErrorIs(t, err, ErrBaseEpoch)

	change.KeepCopy = true
	require.Equal(t, model.Protocol9, change.Format())
	decoded, err := Decode(change.Encode())
	require.NoError(t, err)
	next, err := Check(off, decoded)
	require.NoError(t, err)
	require.NoError(t, next.Validate())
	require.Equal(t, next.Homes, next.InSync)
	require.Equal(t, model.LevelHA, next.Protection())
}

func TestStartKeepsOnlyACopyThatHasEveryWrite(t *testing.T) {
	both := model.Nodes(1, 2)
	for name, c := range map[string]struct {
		cur  Config
		want model.NodeSet
	}{
		"ha":                  {Config{Level: model.LevelHA, Secondary: 2, InSync: both}, both},
		"ft, resynced":        {Config{Level: model.LevelFT, Secondary: 2, InSync: both, DiskOnly: true}, both},
		"ft, at a checkpoint": {Config{Level: model.LevelFT, Secondary: 2, InSync: both, BaseEpoch: 7}, model.Nodes(2)},
		"ft, switched on":     {Config{Level: model.LevelFT, InSync: both}, model.Nodes(2)},
		"out of sync":         {Config{Level: model.LevelHA, Secondary: 2, InSync: model.Nodes(2)}, model.Nodes(2)},
	} {
		c.cur.VM, c.cur.Gen, c.cur.Homes, c.cur.Primary = 1, 5, both, 1
		change, err := Decode(Change{Kind: KindStart, VM: 1, Expect: 5, By: 2, Node: 2, KeepCopy: true}.Encode())
		require.NoError(t, err, name)
		require.Equal(t, model.Protocol9, change.Format(), name)
		next, err := Check(c.cur, change)
		require.NoError(t, err, name)
		require.NoError(t, next.Validate(), name)
		require.Equal(t, c.want, next.InSync, name)
	}
}
