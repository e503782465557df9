package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// A second host that lost its power too boots the VM. No member tells that as going on from memory.
func TestNewsOfATakeover(t *testing.T) {
	for cause, want := range map[pool.Kind]string{pool.KindPromote: "promoted", pool.KindStart: "started"} {
		d := newAlone(t)
		d.measures.open("plant")
		t.Cleanup(d.operators.events.close)
		old := pool.Config{VM: 1, Gen: 2, Level: model.LevelFT, Homes: model.Nodes(2, 3), Primary: 2, Secondary: 3}
		next := old
		next.Gen, next.Primary, next.Secondary, next.Cause = 3, 3, model.NoNode, cause
		d.operators.changed(&old, &next)
		told, _, _, _ := d.operators.events.after("")
		require.Equal(t, want, told[0].Kind)
	}
}
