package overrides

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/core/node/nodetest"
)

// A member empties its log before it gets the snapshot of the override. Its daemon may end in between.
func TestReplacedStateSurvivesARestart(t *testing.T) {
	void := pool.New(pool.Members{Hosts: model.Nodes(1, 2)})
	create := pool.Change{Kind: pool.KindCreate, VM: 1, By: 1, Node: 1, Homes: model.Nodes(1, 2), Number: node.DocumentDefinition, Data: `{"name":"web"}`}
	require.NoError(t, void.Apply(5, create).Refused)
	cfg := Config{State: t.TempDir()}

	first := &Tracker{cfg: cfg, node: nodetest.Open(t), own: unpublished{Format: format}}
	first.follow(void)
	nodetest.Run(t, first.node)
	require.NoError(t, first.node.CatchUp(t.Context()))
	stored, err := readFile(filepath.Join(cfg.State, File))
	require.NoError(t, err)
	require.Equal(t, void.Snapshot(), stored.Replaced, "it is written before the log's next record")

	second := &Tracker{cfg: cfg, node: nodetest.Open(t), own: stored}
	require.NoError(t, second.node.Pool().Apply(4, pool.Change{Kind: pool.KindOverride, By: 1, Node: 1}).Refused)
	second.follow(nil)
	require.Len(t, second.Open(), 1)
	require.Equal(t, Key{Override: 4, Kind: Dropped, VM: 1, Name: "web"}, second.Open()[0].Key)
	require.Nil(t, second.own.Replaced)
}
