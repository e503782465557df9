package events

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node/nodetest"
)

// A second host that lost its power too boots the VM. No member reports that as resuming from a checkpoint.
func TestFailoverOfAnotherHost(t *testing.T) {
	n := nodetest.Open(t)
	for cause, want := range map[pool.Kind]model.NoticeKind{pool.KindPromote: model.NoticePromoted, pool.KindStart: model.NoticeStarted} {
		var counted []model.NoticeKind
		log := openEvents(t, t.TempDir())
		r := &reporter{node: n, cfg: ReporterConfig{Log: log, Count: func(kind model.NoticeKind, _, _, _ string) { counted = append(counted, kind) }}}
		old := pool.Config{VM: 1, Gen: 2, Level: model.LevelFT, Homes: model.Nodes(2, 3), Primary: 2, Secondary: 3}
		next := old
		next.Gen, next.Primary, next.Secondary, next.Cause = 3, 3, model.NoNode, cause
		r.reportChange(&old, &next)
		require.Equal(t, want.String(), log.list[0].Kind)
		require.Equal(t, want, counted[0])
	}
}

func TestNoticeAboutADeletedVMHasItsName(t *testing.T) {
	log := openEvents(t, t.TempDir())
	r := &reporter{
		node: nodetest.Open(t), cfg: ReporterConfig{Log: log, Count: func(model.NoticeKind, string, string, string) {}},
		vmNames: map[model.VMID]string{66: "db"},
	}
	r.notice(&model.Notice{Kind: model.NoticeOff, VM: 66})
	require.Contains(t, log.list[0].Text, "db")
}
