package engine_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// traced counts the lines of the trace that contain text.
func traced(r *runner, text string) int {
	return len(slices.DeleteFunc(slices.Clone(r.trace), func(line string) bool { return !strings.Contains(line, text) }))
}

// stopSlowly switches VM 1 off. Its guest takes the request, and runs on.
func stopSlowly(r *runner) {
	r.step(1, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: model.CommandStop, VM: 1}})
	r.run(shutdownDelay / 2)
	r.queue = slices.DeleteFunc(r.queue, func(q due) bool { return q.ev.Kind == model.EventDied })
}

// TestNoMemoryCopyWhileStopping: an ft VM that loses its secondary while its guest shuts down gets no new copy of its memory.
func TestNoMemoryCopyWhileStopping(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	r.create(model.LevelFT, 1, false)
	r.run(time.Second)
	stopSlowly(r)

	r.all, r.trace = true, nil
	r.kill(2, false)
	r.start(2)
	r.run(10 * time.Second)
	require.True(t, r.members[1].node.Runs(1))
	require.True(t, r.members[1].node.Pool().VM(1).Exposed())
	require.Zero(t, traced(r, "precopy"))
	require.Zero(t, traced(r, "capture"))

	r.step(1, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: model.CommandStart, VM: 1}})
	r.run(3 * time.Second)
	require.Equal(t, 1, traced(r, "precopy"), "the guest that is started next gets one")
	require.False(t, r.members[1].node.Pool().VM(1).Exposed())
}
