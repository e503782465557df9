package netprobe

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// addNetwork gives VM 1 another NIC, in VLAN 30.
func (h *host) addNetwork(uplinked bool) {
	h.attached = append(h.attached, Network{ID: NetworkID{"xenbr0", 30}, NICs: []NIC{{VM: 1, Number: 1}}, Uplinked: uplinked})
	h.Follow(h.settings)
}

// roundsUntilJudged returns how long it takes until both partners have a verdict on all networks.
func (w *world) roundsUntilJudged() (rounds int) {
	for ; len(w.a.Unjudged()) > 0 || !w.b.released && len(w.b.Unjudged()) > 0; rounds++ {
		require.Less(w.t, rounds, minute)
		w.run(1)
	}
	return rounds
}

func TestNewNetworkIsJudgedSoon(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*world)
		onlyGuests bool
		rounds     int
	}{
		"it works":           {change: func(*world) {}, rounds: 2},
		"only for guests":    {change: func(*world) {}, onlyGuests: true, rounds: 1},
		"an earlier release": {change: func(w *world) { w.b.released = true }, rounds: 1},
		"exempt on one host": {change: func(w *world) { w.b.settings.Exempt = []string{"xenbr0.30"} }, rounds: 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.change)
			require.Zero(t, w.roundsUntilJudged())
			w.a.addNetwork(!c.onlyGuests)
			w.b.addNetwork(!c.onlyGuests)
			require.True(t, w.a.Unjudged()[1])
			require.Equal(t, c.rounds, w.roundsUntilJudged())
			w.runHealthy(minute)
			require.Zero(t, w.roundsUntilJudged())
		})
	}
}

func TestNewNetworkThatFailsIsUnjudgedUntilReported(t *testing.T) {
	w := newWorld(t)
	w.b.missingVLAN = 30
	w.a.addNetwork(true)
	w.run(minute) // b has yet to learn of it
	w.b.addNetwork(true)
	require.Equal(t, map[model.VMID]bool{1: true}, w.b.Unjudged())
	w.roundsUntilJudged()
	require.NotEmpty(t, w.b.Findings())
}

func TestRememberedVerdictNeedsAProbe(t *testing.T) {
	w := newWorld(t, referees["neighbour"])
	w.b.restart()
	require.LessOrEqual(t, w.roundsUntilJudged(), 2)
	w.requireHealthy()

	w.b.cut(true)
	w.b.restart()
	w.roundsUntilJudged()
	require.NotEmpty(t, w.b.Findings())
}
