package engine_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestRunningGuestIsTakenInOnSharedStorage(t *testing.T) {
	r := newPool(t, 3, model.Nodes(1, 2, 3), 0, nil)
	r.run(time.Second)
	r.step(1, &model.Event{Kind: model.EventInstance, VM: 1})
	r.create(model.LevelRestart, 1, true)
	r.run(20 * time.Second)
	node := r.members[1].node
	require.True(t, node.Runs(1))
	require.Equal(t, model.Gen(1), node.Pool().VM(1).Gen, "it was booted again")
	require.NotZero(t, r.members[1].watchdog.timers.Guard)
}

func TestForgettingTheLastSharedVMStopsTheWatchdog(t *testing.T) {
	r := newPool(t, 3, model.Nodes(1, 2, 3), 0, nil)
	r.run(time.Second)
	r.create(model.LevelRestart, 1, true)
	for _, kind := range []model.CommandKind{model.CommandStop, model.CommandForget} {
		r.run(5 * time.Second)
		require.NotZero(t, r.members[1].watchdog.timers.Guard)
		r.step(1, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: kind, VM: 1}})
		r.step(1, &model.Event{Kind: model.EventDied, VM: 1, Gen: r.members[1].node.Pool().VM(1).Gen + 1, Flags: model.FlagOff})
	}
	r.run(20 * time.Second)
	require.Zero(t, r.members[1].node.Pool().VM(1).Gen)
	require.NotContains(t, strings.Join(r.trace, "\n"), "reset by its watchdog")
}
