package vm

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestTakeOver: a fail-over that was ordered on member 3 is refused while the primary is heard or there is no point. It
// is not refused while a proposal of it may still be decided.
func TestTakeOver(t *testing.T) {
	const gen, history = 5, 4
	for _, c := range []struct {
		name    string
		heard   bool
		history model.Gen // of the copy
		asked   model.Gen // in which the fail-over was proposed
		want    pool.Kind // proposed now
		refused bool
	}{
		{"asked", false, history, 0, pool.KindFailOver, false},
		{"asked again", false, history, gen, pool.KindFailOver, false},
		{"asked in another generation", false, history, gen - 1, pool.KindFailOver, false},
		{"heard before", true, history, 0, 0, true},
		{"heard after", true, history, gen, pool.KindBump, false},
		{"heard, and settled", true, history, gen - 1, 0, true},
		{"opened without a point", false, 0, 0, 0, true},
		{"opened with another history", false, history - 1, 0, 0, true},
		{"lost its point after", false, 0, gen, pool.KindBump, false},
		{"lost its point, and settled", false, 0, gen - 1, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := testNode(3)
			if c.heard {
				n.peers[1] = Peer{Incarnation: 1}
			}
			v := n.vm()
			v.cfg = pool.Config{VM: 7, Gen: gen, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2,
				InSync: model.Nodes(1, 2), Recovery: 3, History: history, TargetMS: 500}
			point := model.Epoch(2)
			if c.history == 0 {
				point = 0
			}
			v.recovery.askedIn, v.recovery.target = c.asked, dr.NewTarget(0, 7, settings.Recovery, 1, c.history, gen, point)
			v.pendingMove.start(model.CommandFailOver, model.MoveDefault, model.Never)
			n.out.Reset()

			v.failOver()
			require.Equal(t, c.want, v.proposal.change.Kind)
			require.Equal(t, c.refused, len(n.answered) > 0)
			require.Equal(t, c.refused, !v.pendingMove.is(model.CommandFailOver))
			if c.want == pool.KindFailOver {
				require.EqualValues(t, gen, v.recovery.askedIn)
			}
			open := model.Message{Kind: model.MsgShipOpen, From: 1, Gen: gen, Session: 1, Epoch: history}
			sent := len(n.out.List)
			v.recovery.target.Open(&open, &n.out)
			require.Equal(t, c.refused, len(n.out.List) > sent, "the copy stands still exactly while the fail-over may happen")

			v.cfg.Primary = 3 // decided after all
			v.recovery.leave()
			require.Equal(t, !c.refused, noticed(n, model.NoticeFailedOver))
		})
	}
}

// TestFromSource: the host with a recovery copy follows the VM's primary, in the generation that it knows or a later one.
func TestFromSource(t *testing.T) {
	const gen, history = 6, 4
	open := model.Message{Kind: model.MsgShipOpen, From: 1, Gen: gen, Session: 9, Epoch: history}
	for name, c := range map[string]struct {
		change   func(*model.Message)
		followed bool
	}{
		"as known":           {func(*model.Message) {}, true},
		"a later one":        {func(m *model.Message) { m.Gen++ }, true},
		"an earlier one":     {func(m *model.Message) { m.Gen-- }, false},
		"of another history": {func(m *model.Message) { m.Epoch-- }, false},
		"of the other home":  {func(m *model.Message) { m.From = 2 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(3)
			v := n.vm()
			v.cfg = pool.Config{VM: 7, Gen: gen, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2,
				InSync: model.Nodes(1, 2), Recovery: 3, History: history, TargetMS: 500}
			// The copy itself has followed nothing yet that would tell: it may come from before the generation.
			v.recovery.target = dr.NewTarget(0, 7, settings.Recovery, 1, history, history, 2)
			n.out.Reset()
			m := open
			c.change(&m)
			v.recovery.shipped(&m)
			require.Equal(t, c.followed, len(n.out.List) > 0)
		})
	}
}

// TestRecoveryCopyAnew: a recovery copy that was removed and added again within one step is opened again, under the name of its new history.
func TestRecoveryCopyAnew(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	last := func() model.Effect { return n.out.List[len(n.out.List)-1] }
	open := func(history model.Gen) {
		v.cfg.Recovery, v.cfg.History = 1, history
		v.recovery.keep()
		require.Equal(t, model.EffectRecoveryOpen, last().Kind)
		require.Equal(t, history, last().Gen)
	}

	open(4)
	late := last()
	open(6) // while it is being opened
	v.recovery.event(&model.Event{Kind: model.EventRecoveryOpened, VM: 7, ID: late.ID, Gen: 4, Epoch: 2})
	require.Nil(t, v.recovery.target)
	v.recovery.event(&model.Event{Kind: model.EventRecoveryOpened, VM: 7, ID: last().ID, Gen: 4, Epoch: 2})
	v.recovery.keep()
	require.NotNil(t, v.recovery.target)
	require.False(t, v.recovery.hasPoint(), "the point is of another history")
	open(8) // while it is open
	require.Nil(t, v.recovery.target)
}

// TestOverruledOrders: an override drops no command about a recovery copy without a word, and leaves no test running.
func TestOverruledOrders(t *testing.T) {
	cfg := pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2,
		InSync: model.Nodes(1, 2), Recovery: 3, History: 4, TargetMS: 500}
	for name, c := range map[string]struct {
		kind    model.CommandKind
		testing uint64
		refused bool
		stopped bool
	}{
		"nothing":   {},
		"fail-over": {kind: model.CommandFailOver, refused: true},
		"fail-back": {kind: model.CommandFailBack, refused: true},
		"a test":    {kind: model.CommandTestFailOver, testing: 1, refused: true, stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(3)
			v := n.vm()
			v.cfg, v.recovery.testing, v.pendingMove.kind = cfg, c.testing, c.kind
			n.out.Reset()
			v.Overrule()
			require.Equal(t, c.refused, len(n.answered) > 0)
			stopped := slices.ContainsFunc(n.out.List, func(e model.Effect) bool { return e.Kind == model.EffectTestStop })
			require.Equal(t, c.stopped, stopped)
			require.Zero(t, v.recovery.testing)
			require.Nil(t, v.recovery.target)
		})
	}
}
