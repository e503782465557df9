package certify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	scripts "holdfast/scenarios/baseline"
)

const lossOfPower = "at 100ms power-off primary(db) for 50ms\nrun 300ms\nexpect promotions(db) = 1\n"

// failsOver has the guest go on at the other host, without its state at that loss of power; 0: at none.
func failsOver(l *fakeLab, forgets int) {
	guest, empty, losses := l.hosts["a"].guest, l.newGuest("second"), 0
	l.onEvent = func(l *fakeLab, event string) {
		if other := map[string]string{"off a": "b", "off b": "a"}[event]; other != "" {
			if losses++; losses == forgets {
				guest = empty
			}
			l.hosts[other].guest = guest
		}
	}
}

func TestRoundsGoThereAndBack(t *testing.T) {
	t.Parallel()
	l := newFakeLab(t)
	failsOver(l, 0)
	r := playOften(t, l, fakeDriver{}, 3, lossOfPower)
	require.Equal(t, reports.Pass, r.Scenario.Outcome, "%v", r.Scenario.Failures)
	require.Equal(t, []string{"off a", "on a", "off b", "on b", "off a", "on a"}, l.acts)
	require.Equal(t, "3 moves without a boot, in 3 rounds", r.Scenario.Expectations[0].Got)
}

func TestALossInALaterRoundIsFound(t *testing.T) {
	t.Parallel()
	l := newFakeLab(t)
	failsOver(l, 2)
	r := playOften(t, l, fakeDriver{}, 3, lossOfPower)
	require.ElementsMatch(t, []string{"history", "expect"}, rules(r))
}

func TestNoRoundBeginsWithOneCopy(t *testing.T) {
	t.Parallel()
	l := newFakeLab(t)
	failsOver(l, 0)
	r := playOften(t, l, fakeDriver{state: State{"nobody copies", true}}, 3, lossOfPower)
	require.Contains(t, rules(r), "R9")
	require.Equal(t, []string{"off a", "on a"}, l.acts)
}

func TestRoundsHaveNoInstants(t *testing.T) {
	s, err := scripts.Get("freeze-ft")
	require.NoError(t, err)
	require.NoError(t, Supported(s, &holdfast{}, Options{Rounds: 1}))
	require.ErrorContains(t, Supported(s, &holdfast{}, Options{Rounds: 2}), "served(db) from 4s to 5s: rounds have no instants in common")
}
