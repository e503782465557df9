package engine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
)

// fast is a tenth of the default interval of heartbeats.
const fast = 10 * time.Millisecond

func (r *runner) setInterval(interval time.Duration, members ...model.NodeID) {
	for _, id := range members {
		r.step(id, &model.Event{Kind: model.EventHeartbeatInterval, Count: uint32(interval / time.Microsecond)})
	}
}

func (r *runner) hears(id, other model.NodeID) bool {
	for _, o := range r.members[id].node.Others() {
		if o.ID == other {
			return o.Heard
		}
	}
	return false
}

// runUnsuspected lets time pass, in which each of three members must hear the others.
func (r *runner) runUnsuspected(d time.Duration) {
	for end := r.now.Add(d); r.now < end; r.run(time.Millisecond) {
		for id := range model.Nodes(1, 2, 3).All() {
			for _, o := range r.members[id].node.Others() {
				require.True(r.t, o.Heard, "%d suspects %d", id, o.ID)
			}
		}
	}
}

func TestTimeoutFollowsTheSlowerMember(t *testing.T) {
	usual := engine.DefaultTiming().SuspectAfter
	for name, c := range map[string]struct {
		own, peer, want time.Duration
	}{
		"both":                   {fast, fast, usual / 10},
		"only the receiver":      {fast, 0, usual},
		"only the sender":        {0, fast, usual},
		"different intervals":    {fast, 5 * fast, usual / 2},
		"longer than configured": {time.Minute, time.Minute, usual},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRunner(t, 3, nil)
			r.run(time.Second)
			r.setInterval(c.own, 1)
			r.setInterval(c.peer, 2)
			r.runUnsuspected(time.Second)
			require.Equal(t, c.want, r.members[1].node.Timeout(2))

			r.kill(2, true)
			r.run(c.want / 2)
			require.True(t, r.hears(1, 2))
			r.run(c.want/2 + time.Millisecond)
			require.False(t, r.hears(1, 2))
		})
	}
}

func TestMembersChangeTheirRatesInAnyOrder(t *testing.T) {
	for _, order := range [][]model.NodeID{{1, 2, 3}, {3, 2, 1}, {2, 3, 1}} {
		r := newRunner(t, 3, nil)
		r.create(model.LevelHA, 1, false)
		r.run(time.Second)
		for _, interval := range []time.Duration{fast, 0} {
			for _, id := range order {
				r.setInterval(interval, id)
				r.runUnsuspected(777 * time.Millisecond)
			}
		}
	}
}

func TestSlowingDownSurvivesLostHeartbeats(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	r.setInterval(fast, 1, 2, 3)
	r.run(5 * time.Second)
	r.members[2].cut[1] = true
	r.setInterval(0, 2)
	r.runUnsuspected(fast + fast/2)
	r.members[2].cut[1] = false
	r.runUnsuspected(time.Second)

	sent := 0
	r.onSend = func(m *model.Message) {
		if m.Kind == model.MsgHeartbeat && m.From == 2 && m.To == 3 {
			sent++
		}
	}
	r.run(time.Second)
	require.Equal(t, 10, sent, "it is back at the configured rate")
}

func TestLongerTimeoutDoesNotReviveASuspect(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	r.setInterval(fast, 1, 2, 3)
	r.run(time.Second)
	r.kill(2, true)
	r.run(5 * fast)
	require.False(t, r.hears(1, 2))
	r.setInterval(0, 1)
	require.False(t, r.hears(1, 2))
}
