package control

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestNote: a note outlives compaction and a restart, and leaves no trace in the store once it is empty.
func TestNote(t *testing.T) {
	w := newWorld(t, 3)
	w.cfg.CompactAfter = 3
	w.settled()
	m := w.members[1]
	stored := func() string {
		store, err := Fold(m.history)
		require.NoError(t, err)
		l, err := New(Config{ID: m.id, Voters: m.log.Voters()}, store)
		require.NoError(t, err)
		return string(l.Note())
	}
	require.Empty(t, stored())

	m.log.SetNote([]byte("remember"))
	for _, x := range []string{"a", "b", "c", "d", "e"} {
		w.propose(m, x)
		require.Equal(t, "remember", stored(), "after %s", x)
	}

	m.log.SetNote(nil)
	w.propose(m, "f")
	require.Empty(t, stored())
	for _, r := range slices.Backward(m.history) {
		require.False(t, bytes.Contains(r.Data, []byte("remember")), "an earlier release would refuse this record")
		if r.Kind == model.RecordBase {
			break // a store drops what came before
		}
	}
}
