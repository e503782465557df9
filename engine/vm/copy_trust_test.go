package vm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestSplitBrainKeepsEveryCopyWithItsWrites: a copy is written to while host 4 is unheard, which turns out to have overridden the quorum.
// Whether or not it was in sync, the copy is kept unless the pool goes on with those writes.
func TestSplitBrainKeepsEveryCopyWithItsWrites(t *testing.T) {
	const primary, second, recovery, overrider = 1, 2, 3, 4
	for name, c := range map[string]struct {
		self        model.NodeID
		before, now model.NodeSet // the in-sync sets; the first host of each is its primary
		heard       bool
		want        Trust
	}{
		"in sync, failed over":                 {self: second, before: model.Nodes(primary, second), now: model.Nodes(recovery), want: Diverged},
		"out of sync, failed over":             {self: second, before: model.Nodes(primary), now: model.Nodes(recovery), want: Diverged},
		"out of sync, the overrider was heard": {self: second, before: model.Nodes(primary), now: model.Nodes(recovery), heard: true},
		"out of sync, its source goes on":      {self: second, before: model.Nodes(primary), now: model.Nodes(primary)},
		"out of sync, both homes go on":        {self: second, before: model.Nodes(primary), now: model.Nodes(primary, second)},
		"out of sync, it goes on itself":       {self: second, before: model.Nodes(primary), now: model.Nodes(second)},
		"recovery copy, a home in sync":        {self: recovery, before: model.Nodes(primary, second), now: model.Nodes(second)},
		"recovery copy, its source goes on":    {self: recovery, before: model.Nodes(primary), now: model.Nodes(primary, second)},
		"recovery copy, failed over":           {self: recovery, before: model.Nodes(primary), now: model.Nodes(recovery)},
	} {
		t.Run(name, func(t *testing.T) {
			v := testNode(c.self).vm()
			v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(primary, second), Recovery: recovery,
				Primary: primary, InSync: c.before}
			require.True(t, v.Writes(model.Nodes(overrider)))
			if c.heard {
				v.Review(Outlook{})
			}

			v.cfg.Gen, v.cfg.Primary, v.cfg.InSync = v.cfg.Gen.In(9), c.now.First(), c.now
			v.Review(Outlook{Overrider: overrider})
			require.Equal(t, c.want, v.CopyTrust().Trust)
			require.False(t, v.undecided())
		})
	}
}

// TestRecoveryCopyAfterSplitBrain: host 1 has shipped writes while host 2 was unheard, which has overridden the quorum. The copy has
// diverged if host 2 goes on with its own, but not if it gives way.
func TestRecoveryCopyAfterSplitBrain(t *testing.T) {
	for source, want := range map[model.NodeID]Trust{1: Trusted, 2: Diverged} {
		v := testNode(3).vm()
		v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Recovery: 3, History: 4, Primary: 1, InSync: model.Nodes(1)}
		v.recovery.target = dr.NewTarget(0, 7, settings.Recovery, 1, 4, 0, 1)
		require.True(t, v.Writes(model.Nodes(2)))
		runsOn := func(host model.NodeID, gen model.Gen) {
			v.cfg.Gen, v.cfg.Primary, v.cfg.InSync = gen, host, model.Nodes(host)
			v.Review(Outlook{Overrider: 2})
		}

		runsOn(2, v.cfg.Gen.In(9))
		open := model.Message{Kind: model.MsgShipOpen, From: 2, Gen: v.cfg.Gen + 1, Epoch: 4}
		require.False(t, v.admitsStream(&open), "the log here is behind")
		require.Equal(t, Trusted, v.CopyTrust().Trust)

		runsOn(source, open.Gen)
		open.From = source
		require.Equal(t, want == Trusted, v.admitsStream(&open))
		require.Equal(t, want, v.CopyTrust().Trust)
	}
}

// TestTakeoverAfterOverride: host 1 has overridden the quorum and written, and host 2 gets the VM before it has reported. The copy on
// host 1 has diverged only if that of host 2 was out of sync just before.
func TestTakeoverAfterOverride(t *testing.T) {
	both, alone := model.Nodes(1, 2), model.Nodes(1)
	for name, c := range map[string]struct {
		atOverride, atTakeover model.NodeSet // the in-sync sets
		want                   Trust
	}{
		"in sync throughout":          {both, both, Trusted},
		"detached after the override": {both, alone, Diverged},
		"out of sync throughout":      {alone, alone, Diverged},
	} {
		t.Run(name, func(t *testing.T) {
			v := testNode(1).vm()
			v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: both, Primary: 1, InSync: c.atOverride}
			v.partner.meet(2)
			v.Overrides()
			v.cfg.Gen, v.cfg.InSync = v.cfg.Gen.In(1)+1, c.atTakeover
			v.Review(Outlook{Overrider: 1})
			v.Writes(0)
			require.True(t, v.CopyTrust().Wrote)

			v.cfg.Gen, v.cfg.Primary, v.cfg.InSync = v.cfg.Gen+1, 2, model.Nodes(2)
			v.Review(Outlook{Overrider: 1})
			require.Equal(t, c.want, v.CopyTrust().Trust)
			require.False(t, v.CopyTrust().Wrote)
		})
	}
}
