package engine_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestForgottenWhileAway: a VM was forgotten while the daemon of a host was away, on which its guest still runs. The guest ends when the daemon learns of
// that, be it from the log itself or from a snapshot that came since.
func TestForgottenWhileAway(t *testing.T) {
	for name, since := range map[string]int{"from the log": 0, "from a snapshot": 1200} {
		t.Run(name, func(t *testing.T) {
			r := newPool(t, 3, model.Nodes(1, 2, 3), 0, nil)
			command := func(o model.Command) {
				r.step(2, &model.Event{Kind: model.EventOperator, Command: o})
				r.run(2 * time.Millisecond)
			}
			r.run(time.Second)
			r.create(model.LevelHA, 1, false)
			r.run(time.Second)
			r.kill(1, false)
			r.run(2 * time.Second)
			require.Contains(t, r.members[1].instances, model.VMID(1))
			command(model.Command{Kind: model.CommandStop, VM: 1})
			r.run(time.Second)
			command(model.Command{Kind: model.CommandForget, VM: 1})
			for i := range since {
				command(model.Command{Kind: model.CommandDocument, Number: 1, Data: strconv.Itoa(i), Revision: r.members[2].node.Pool().Document(model.DocumentKey{Number: 1}).Revision})
			}
			r.start(1)
			r.run(2 * time.Second)
			require.Equal(t, r.members[2].node.Pool().Applied(), r.members[1].node.Pool().Applied())
			require.NotContains(t, r.members[1].instances, model.VMID(1))
		})
	}
}
