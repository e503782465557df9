package mirror

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func (g *prompt) requestFlush() { g.Request(g.now, &model.IO{ID: 2, Op: model.OpFlush}, &g.out) }

// takeFlush keeps a flush from reaching the replica, and returns its ID, or 0 if none was sent.
func (g *prompt) takeFlush() (id uint64) {
	g.out.List = slices.DeleteFunc(g.out.List, func(e model.Effect) bool {
		isFlush := e.Kind == model.EffectSend && e.Message.Kind == model.MsgFlush
		if isFlush {
			id = e.Message.ID
		}
		return isFlush
	})
	return id
}

// afterBursts returns a mirror that has completed a third burst of writes, and the function that acknowledges the flush behind them.
func afterBursts(t *testing.T) (g *prompt, acknowledge func()) {
	g = newPrompt(Config{Extents: 8, ActiveExtents: 8, FlushAhead: 2})
	for range 2 {
		g.write(0)
		g.write(1)
		g.requestFlush()
		g.perform()
	}
	g.write(0)
	g.Request(g.now, &model.IO{ID: 1, Op: model.OpWrite, Sector: 2048, Count: 8}, &g.out)
	ack := model.Message{Session: 1, Seq: g.lastSeq, ID: g.takeFlush()}
	require.NotZero(t, ack.ID)
	g.perform()
	g.flushes = 0
	return g, func() { g.MirrorAck(g.now, &ack, &g.out) }
}

func TestFlushWaitsForTheOneThatWasSentAhead(t *testing.T) {
	g, acknowledge := afterBursts(t)
	g.requestFlush()
	require.Zero(t, g.takeFlush())
	g.perform()
	require.Equal(t, 1, g.flushes)
	acknowledge()
	require.Len(t, g.out.List, 1)
	require.Equal(t, model.EffectComplete, g.out.List[0].Kind)
	require.EqualValues(t, 2, g.out.List[0].IO.ID)
}

func TestFlushAheadStandsOnlyForWhatItFollowed(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*prompt)
		sentAgain bool
	}{
		"nothing":          {func(*prompt) {}, false},
		"another write":    {func(g *prompt) { g.write(0) }, true},
		"a new generation": {func(g *prompt) { g.Reconfigure(g.now, 1, 2, model.Nodes(1, 2), &g.out) }, true},
	} {
		g, acknowledge := afterBursts(t)
		acknowledge()
		c.meanwhile(g)
		g.requestFlush()
		require.Equal(t, c.sentAgain, g.takeFlush() != 0, name)
		g.perform()
		require.Equal(t, 1, g.flushes, "%s: the local copy is flushed in any case", name)
	}
}
