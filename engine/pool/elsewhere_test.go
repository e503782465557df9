package pool

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestStartFromAHostThatIsNoHome(t *testing.T) {
	atHome := Config{
		VM: 1, Gen: 9, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1), Since: [2]model.Gen{0, 4},
		Recovery: 3, History: 5, TargetMS: 1000, Off: true,
	}
	away := atHome
	away.Homes, away.Primary, away.InSync, away.Since = model.Nodes(3), 3, model.Nodes(3), [2]model.Gen{}
	away.Former, away.FormerSince, away.Recovery = model.Nodes(1, 2), 4, 1
	for name, c := range map[string]struct {
		cur             Config
		on, recovery    model.NodeID
		homes, former   model.NodeSet
		partnerHomeFrom model.Gen
	}{
		"a host with a leftover": {atHome, 4, 3, model.Nodes(2, 4), 0, 4},
		"the recovery copy":      {atHome, 3, 1, model.Nodes(3), model.Nodes(1, 2), 0},
		"the former primary":     {away, 1, 3, model.Nodes(1, 2), 0, 4},
		"the other former home":  {away, 2, 3, model.Nodes(1, 2), 0, 10},
	} {
		t.Run(name, func(t *testing.T) {
			change := Change{Kind: KindStart, VM: 1, Expect: 9, By: c.on, Node: c.on, Homes: model.Nodes(2, c.on), Override: true}
			_, err := Check(c.cur, change)
			require.ErrorIs(t, err, ErrNotHome, "earlier releases refuse it")

			change.Relaxed = true
			require.Equal(t, model.Protocol9, change.Format())
			decoded, err := Decode(change.Encode())
			require.NoError(t, err)
			next, err := Check(c.cur, decoded)
			require.NoError(t, err)
			require.NoError(t, next.Validate())
			require.Equal(t, []any{c.homes, c.former, c.recovery, model.Nodes(c.on), false}, []any{next.Homes, next.Former, next.Recovery, next.InSync, next.Off})
			require.Equal(t, next.Gen, next.HomeSince(c.on))
			require.Equal(t, next.Gen, next.History)
			require.Equal(t, c.partnerHomeFrom, next.HomeSince(next.Partner(c.on)))
		})
	}
}
