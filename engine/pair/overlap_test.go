package pair

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// newOverlapping returns a pair that has just shipped a checkpoint beside which the runner could take another one.
func newOverlapping(c cost) *clocked {
	p := newClocked(c)
	p.timing.Overlap = true
	p.Capture(p.now, 1, false, &p.out)
	p.now = p.now.Add(c.pause + c.encode)
	p.Paused(p.Epoch()-1, c.pause)
	p.Captured(p.now, p.Epoch()-1, c.pages, false)
	p.Ship(p.now, 0, false, &p.out)
	p.AllowOverlap(p.now)
	return p
}

func TestWhenAnOverlappedEpochEnds(t *testing.T) {
	slowLink := cost{pause: 2 * ms, encode: ms, send: 20 * ms, pages: 10}
	for name, c := range map[string]struct {
		cost  cost
		after time.Duration // from shipping the checkpoint before
	}{
		"the pause ends when the link is free":             {slowLink, 18 * ms},
		"a guest with long pauses keeps half of the time":  {slowGuest, 140 * ms}, // so the acknowledgement comes first
		"the least length of an epoch holds on fast links": {cost{pause: 400 * time.Microsecond, send: ms / 2, pages: 10}, ms},
	} {
		t.Run(name, func(t *testing.T) {
			p := newOverlapping(c.cost)
			require.False(t, p.WantsCapture(p.now.Add(time.Minute)), "no output waits")
			p.Output(p.now, 1, &p.out)
			require.Equal(t, c.after, p.NextWake().Sub(p.now))
			require.False(t, p.WantsCapture(p.NextWake()-1))
			require.True(t, p.WantsCapture(p.NextWake()))
		})
	}
}

func TestOverlapNeedsTheSetting(t *testing.T) {
	p := newOverlapping(fastGuest)
	p.timing.Overlap = false
	p.AllowOverlap(p.now)
	p.Output(p.now, 1, &p.out)
	require.False(t, p.WantsCapture(p.now.Add(time.Minute)))
}

// TestSlowCheckpointKeepsTheNextOneAlive: a capture may wait for the link, behind a checkpoint that takes longer than any time-out.
func TestSlowCheckpointKeepsTheNextOneAlive(t *testing.T) {
	p := newOverlapping(fastGuest)
	first := p.Epoch() - 1
	p.Capture(p.now, 1, false, &p.out)
	for range 4 * capturePatience {
		p.now = p.now.Add(daemonTiming.AckTimeout / 2)
		p.Progress(p.now, 1, first)
		p.Wake(p.now, 1, &p.out)
	}
	require.False(t, p.Failed())
	p.Wake(p.now.Add(daemonTiming.AckTimeout), 1, &p.out)
	require.True(t, p.Failed(), "silence counts during a capture too")
}

func TestFailedSecondCaptureReleasesOnlyTheFirstEpoch(t *testing.T) {
	p := newOverlapping(fastGuest)
	first := p.Epoch() - 1
	p.Capture(p.now, 1, false, &p.out)
	require.False(t, p.Captured(p.now, first+1, 0, true))
	require.True(t, p.Failed())
	p.out.Reset()
	p.Ack(p.now, &model.Message{From: secondary, Session: 1, Epoch: first}, 1, &p.out)
	require.Equal(t, []model.Effect{{Kind: model.EffectRelease, VM: vmID, Gen: 1, Epoch: first}}, p.out.List)
}
