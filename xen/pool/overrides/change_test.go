package overrides

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// replay applies commands of host 1 about VM 1.
func replay(t *testing.T, common []pool.Change, more ...pool.Change) *pool.State {
	state := pool.New(pool.Members{Hosts: model.Nodes(1, 2, 3)})
	for _, cmd := range slices.Concat(common, more) {
		if cmd.Kind != pool.KindOverride {
			cmd.VM, cmd.By, cmd.Expect = 1, 1, state.VM(1).Gen
		}
		require.NoError(t, state.Apply(state.Applied()+1, cmd).Refused)
	}
	return state
}

func creationOf(name string) pool.Change {
	return pool.Change{
		Kind: pool.KindCreate, Level: model.LevelHA, Node: 1, Homes: model.Nodes(1, 2), Number: node.DocumentDefinition, Data: `{"name":"` + name + `"}`,
	}
}

var override = pool.Change{Kind: pool.KindOverride, By: 3, Node: 1, Expect: model.Gen(model.FirstEra)}

func TestMissedDetachIsARollback(t *testing.T) {
	common := []pool.Change{creationOf("db"), {Kind: pool.KindAttach, Node: 2}}
	void := replay(t, common, pool.Change{Kind: pool.KindDetach, Node: 2})
	want := []string{"the writes that its copy on host 2 lacks"}

	preview, _ := (&Survey{2: void.Snapshot()}).Preview(replay(t, common))
	require.Len(t, preview, 1)
	require.Equal(t, want, preview[0].Undone)

	valid := replay(t, common, override)
	require.Equal(t, preview, compare(void, valid, forkIndex(void, valid), 2))
	require.Empty(t, compare(replay(t, common), valid, forkIndex(void, valid), 2), "nothing was missed")
}

func TestDroppedVMWhoseNumberWasForgottenAgain(t *testing.T) {
	common, forget := []pool.Change{creationOf("old"), {Kind: pool.KindOff}}, pool.Change{Kind: pool.KindForget}
	void, valid := replay(t, common, forget, creationOf("web")), replay(t, common, override, forget)
	changes := compare(void, valid, forkIndex(void, valid), 1)
	require.Len(t, changes, 1)
	require.Equal(t, Key{Override: 3, Kind: Dropped, VM: 1, Name: "web"}, changes[0].Key)
}
