package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/sim/guest"
)

// The hosts of newRemoteWorld. The remote one has the lowest number, which lets a member campaign first.
const (
	remoteHost model.NodeID = iota + 1
	firstHome
	secondHome
)

const remoteDelay = 100 * time.Millisecond

// newRemoteWorld returns a pool of three in which VM 1 has a recovery copy remoteDelay away, and has had it for a while.
func newRemoteWorld(t *testing.T, seed uint64, level model.Level) *World {
	w, err := New(Options{Seed: seed, Hosts: []string{"c", "a", "b"}, Timing: DefaultTiming(), VMs: []VM{{
		Name: "db", Level: level, Service: guest.Log, Home: "a", Second: "b", Recovery: "c", Target: 5 * time.Second,
		Clients: 2, Rate: 20, Keys: 4, Recorder: &poolMachine{},
	}}})
	require.NoError(t, err)
	w.Run(w.now.Add(3 * time.Second))
	for _, home := range []model.NodeID{firstHome, secondHome} {
		changeWires(w, home, remoteHost, func(wire *Wire) { wire.Delay = remoteDelay })
	}
	w.Run(w.now.Add(4 * time.Second))
	require.True(t, w.Redundant(1))
	return w
}

func changeWires(w *World, a, b model.NodeID, change func(*Wire)) {
	for _, link := range []model.Link{model.LinkA1, model.LinkA2, model.LinkManagement} {
		change(w.Wire(a, b, link))
		change(w.Wire(b, a, link))
	}
}

// timeUntil returns how much simulated time passes until something holds.
func timeUntil(t *testing.T, w *World, holds func() bool) time.Duration {
	t.Helper()
	began := w.now
	for !holds() {
		require.Less(t, w.now.Sub(began), 10*time.Second)
		w.Run(w.now.Add(time.Millisecond))
	}
	return w.now.Sub(began)
}

// While both homes are up, their decisions take no trip to the remote host. A failover needs its vote: two round trips to elect a
// leader, if that was lost too, and one for the decision.
func TestRemoteHostDelaysNoDecision(t *testing.T) {
	for seed := range uint64(6) {
		w := newRemoteWorld(t, seed, model.LevelFT)
		require.NotEqual(t, remoteHost, w.nodes[firstHome].node.Leader())

		w.submit(firstHome, model.Command{Kind: model.CommandMigrate, VM: 1})
		moved := timeUntil(t, w, func() bool { return w.nodes[secondHome].node.Runs(1) })
		require.Less(t, moved, remoteDelay)
		timeUntil(t, w, func() bool { return w.Redundant(1) })

		w.PowerOff(secondHome, 0)
		took := timeUntil(t, w, func() bool { return w.nodes[firstHome].node.Runs(1) })
		t.Logf("seed %d: move %v, failover %v", seed, moved, took)
		require.Less(t, took, w.opt.Timing.Engine.SuspectAfter+7*remoteDelay)
		require.Equal(t, firstHome, w.nodes[firstHome].node.Leader())
	}
}

// trueAge is the age of the oldest completed write that VM 1's recovery copy lacks. Writes that a promotion took back do not count.
func trueAge(w *World) (age time.Duration) {
	t := &w.monitor.points[1]
	differs := map[uint64]bool{}
	for _, c := range t.log {
		if len(differs) == 0 {
			age = w.now.Sub(c.at)
		}
		for i, sector := range c.sectors {
			if differs[sector] = true; t.at[sector] == c.data[i] {
				delete(differs, sector)
			}
		}
		if len(differs) == 0 {
			age = 0
		}
	}
	return age
}

// An exact age is what operators are told they would lose, so it must never be less than the truth.
func TestExactAgeIsAnUpperBound(t *testing.T) {
	for _, level := range []model.Level{model.LevelHA, model.LevelFT} {
		w := newRemoteWorld(t, 1, level)
		watch := func(d time.Duration) (exact bool) {
			for end := w.now.Add(d); w.now < end; w.Run(w.now.Add(5 * time.Millisecond)) {
				exact = false
				for _, m := range w.nodes[firstHome:] {
					if !m.running() {
						continue
					}
					if p, ok := m.node.RecoveryPoint(1); ok && p.Exact {
						truth := trueAge(w)
						// A node's time is that of its last step, and it steps at least with every heartbeat.
						require.GreaterOrEqual(t, p.Age+w.opt.Timing.Engine.Heartbeat, truth, "%s at %v", m.name, w.now)
						exact = true
					}
				}
			}
			return exact
		}
		cut := func(a, b model.NodeID, cut bool) { changeWires(w, a, b, func(wire *Wire) { wire.Cut = cut }) }
		require.True(t, watch(time.Second))

		cut(firstHome, remoteHost, true)
		require.True(t, watch(2*time.Second))
		cut(firstHome, secondHome, true) // the primary is isolated, and does not learn that it was replaced
		watch(5 * time.Second)
		require.Equal(t, secondHome, w.Config(1).Primary)

		cut(firstHome, secondHome, false)
		cut(firstHome, remoteHost, false)
		require.True(t, watch(3*time.Second))
	}
}

// A resync of a large disk takes hours, and must not start over because the recovery copy has changed.
func TestResyncOutlastsAChangeOfTheRecoveryCopy(t *testing.T) {
	w := newRemoteWorld(t, 1, model.LevelHA)
	resyncs := func() (n int) {
		for _, notice := range w.Notices() {
			if notice.Kind == model.NoticeResync && notice.Node == secondHome {
				n++
			}
		}
		return n
	}
	changeWires(w, firstHome, secondHome, func(wire *Wire) { wire.Cut = true })
	w.Run(w.now.Add(6 * time.Second))
	before := resyncs()
	changeWires(w, firstHome, secondHome, func(wire *Wire) { wire.Cut, wire.Delay = false, remoteDelay })
	timeUntil(t, w, func() bool { return resyncs() > before })

	w.submit(firstHome, model.Command{Kind: model.CommandAddRecovery, VM: 1, Node: remoteHost, Target: time.Minute, Within: time.Second})
	timeUntil(t, w, func() bool { return w.Config(1).TargetMS == 60_000 })
	require.True(t, w.Config(1).Exposed(), "the resync is still under way")
	timeUntil(t, w, func() bool { return !w.Config(1).Exposed() })
	require.Equal(t, before+1, resyncs())
}
