package vm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestPendingMovesEnd: what an operator wanted of the homes of a VM does not come true when nobody expects it any more, and has an answer.
func TestPendingMovesEnd(t *testing.T) {
	for name, c := range map[string]struct {
		kind     model.CommandKind
		governed bool
		next     func(*pool.Config)
		code     model.Code
	}{
		"moved":                     {model.CommandMigrate, false, func(c *pool.Config) { c.Primary = 2 }, model.CodeNone},
		"started here again":        {model.CommandMigrate, false, func(*pool.Config) {}, model.CodeFailed},
		"another home, and it left": {model.CommandReplaceHome, false, func(c *pool.Config) { c.Primary = 2 }, model.CodeNotHere},
		"a policy's, and it left":   {0, true, func(c *pool.Config) { c.Primary = 2 }, model.CodeNone},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(1, 2)
			if c.kind != 0 {
				v.pendingMove.start(c.kind, model.MoveDefault, model.Never)
			}
			if c.kind != model.CommandMigrate {
				v.partner.replace(3, c.governed)
			}
			next := v.cfg
			next.Gen, next.Cause = next.Gen+1, pool.KindStart
			c.next(&next)
			v.Take(&next)
			if c.kind != 0 {
				require.Len(t, v.n().answered, 1)
				require.Equal(t, c.code, v.n().answered[0].Code)
			}
			require.Zero(t, v.pendingMove.kind)
			require.Zero(t, v.partner.instead)
		})
	}

	v := homes(1, 2) // out of service, it is told that it stays, and does not move when it is cleared
	v.instance.state, v.pendingMove.kind = running, model.CommandMigrate
	v.n().retired[pool.Part{Component: model.ComponentVM, VM: 7}] = true
	v.sayStays()
	require.Equal(t, []Obstacle{retired}, v.n().answered)
	require.Zero(t, v.pendingMove.kind)
}

// TestPendingMoveInTime: a VM does not move minutes after somebody wanted it.
func TestPendingMoveInTime(t *testing.T) {
	v := homes(1, 2)
	v.instance.state = running
	v.pendingMove.start(model.CommandMigrate, model.MoveDefault, v.n().now.Add(time.Second))
	v.reviewPendingMove()
	require.Empty(t, v.n().answered)
	v.n().now = v.n().now.Add(time.Second)
	v.reviewPendingMove()
	require.Equal(t, []Obstacle{otherSilent}, v.n().answered)
	require.False(t, v.elsewhere())
}
