package overrides

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

func TestRestoreReportsOnlyLostWrites(t *testing.T) {
	attach, detach := pool.Change{Kind: pool.KindAttach, Node: 2}, pool.Change{Kind: pool.KindDetach, Node: 2}
	common := []pool.Change{creationOf("db"), attach}
	void := replay(t, common, detach)

	changes := compareAfterRestore(void, replay(t, common), 3)
	require.Len(t, changes, 1)
	require.Equal(t, Key{Override: 3, Kind: RolledBack, VM: 1, Name: "db"}, changes[0].Key)
	require.Equal(t, []string{"the writes that its copy on host 2 lacks"}, changes[0].Undone)
	require.True(t, changes[0].Restored)

	require.Empty(t, compareAfterRestore(void, replay(t, common, detach), 3), "nothing was missed")
	require.Empty(t, compareAfterRestore(void, replay(t, common, detach, attach), 1), "the reporter's copy was the source of a resync")
	require.Len(t, compareAfterRestore(void, replay(t, common, detach, attach), 3), 1, "the source may have been the restored host")
}

func TestReportsOfOneRestoreAreMergedUntilItIsAccepted(t *testing.T) {
	report := func(index uint64, gen model.Gen) Change {
		return Change{Key: Key{Override: index, Kind: RolledBack, VM: 1, Name: "db"}, Gen: gen, Restored: true}
	}
	list := merge(nil, report(7, 3), report(9, 4))
	require.Equal(t, []Change{report(7, 4)}, list)

	list[0].Closed = true
	require.Len(t, merge(list, report(20, 4)), 2, "a later restore is a new to-do")
}
