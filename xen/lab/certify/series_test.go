package certify

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/script"
)

// fakeSeries has labs whose guest fails over, and forgets its state at that loss of power of each; 0: at none.
type fakeSeries struct {
	Series
	labs  []*fakeLab
	ended int
}

func newFakeSeries(t *testing.T, d *fakeInsider, forgets int) *fakeSeries {
	q := &fakeSeries{}
	q.driver, q.start = d, func(ctx context.Context, _ *script.Script, _ Options) (*running, error) {
		l := newFakeLab(t)
		failsOver(l, forgets)
		q.labs = append(q.labs, l)
		return launch(ctx, l, func(ctx context.Context, ready func()) error {
			ready()
			<-ctx.Done()
			q.ended++
			return nil
		})
	}
	t.Cleanup(func() {
		require.NoError(t, q.Close())
		require.Len(t, q.labs, q.ended, "no lab is left")
	})
	return q
}

// loseA plays a script whose context ends afterwards.
func (q *fakeSeries) loseA(t *testing.T) reports.Outcome {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := onTwoHosts(t, "at 100ms power-off a for 50ms\nrun 300ms\nexpect primary(db) = b\n")
	result, err := q.Run(ctx, s, Options{Seed: 1, Say: t.Logf, look: 20 * time.Millisecond, list: 50 * time.Millisecond})
	require.NoError(t, err)
	return result.Scenario.Outcome
}

func TestTheNextScriptBeginsWhereTheGuestIs(t *testing.T) {
	t.Parallel()
	d := &fakeInsider{}
	q := newFakeSeries(t, d, 0)
	require.Equal(t, reports.Pass, q.loseA(t))
	require.Equal(t, reports.Pass, q.loseA(t))
	require.Len(t, q.labs, 1)
	require.Equal(t, []string{"off a", "on a", "off b", "on b"}, q.labs[0].acts)
	require.Equal(t, []string{"clear-faults"}, d.commands)
}

func TestAPoolThatLostSomethingIsNotUsedAgain(t *testing.T) {
	t.Parallel()
	q := newFakeSeries(t, &fakeInsider{}, 2)
	require.Equal(t, []reports.Outcome{reports.Pass, reports.Safety, reports.Pass}, []reports.Outcome{q.loseA(t), q.loseA(t), q.loseA(t)})
	require.Len(t, q.labs, 2)
}

func TestAPoolWithOneCopyIsNotUsedAgain(t *testing.T) {
	t.Parallel()
	q := newFakeSeries(t, &fakeInsider{fakeDriver: fakeDriver{state: State{"nobody copies", true}}}, 0)
	require.Equal(t, reports.Liveness, q.loseA(t))
	require.Equal(t, 1, q.ended)
}

func TestAPoolServesScriptsOfItsKind(t *testing.T) {
	s := onTwoHosts(t, "run 1s\n")
	left := &legacy{needs: Needs(s), home: secondHost}
	require.True(t, left.serves(s))
	require.False(t, left.serves(onTwoHosts(t, "witness w\nrun 1s\n")))
	s.VMs[0].Level = script.LevelHA
	require.False(t, left.serves(s))
}

func TestMaintenanceIsNotInherited(t *testing.T) {
	t.Parallel()
	q := newFakeSeries(t, &fakeInsider{}, 0)
	result, err := q.Run(t.Context(), onTwoHosts(t, "at 10ms maintain b\nrun 300ms\n"), Options{})
	require.NoError(t, err)
	require.Equal(t, reports.Pass, result.Scenario.Outcome)
	require.Equal(t, 1, q.ended)
}

func TestABankBeginsWithWhatTheScriptBeforeLeft(t *testing.T) {
	t.Parallel()
	q := newFakeSeries(t, &fakeInsider{}, 0)
	s := onTwoHosts(t, "run 300ms\n")
	s.VMs[0].Service = script.ServiceBank
	var openings [][]int64
	for range 2 {
		result, err := q.Run(t.Context(), s, Options{})
		require.NoError(t, err)
		require.Equal(t, reports.Pass, result.Scenario.Outcome, "%v", result.Scenario.Failures)
		openings = append(openings, result.History.Balances)
	}
	require.Len(t, q.labs, 1)
	require.NotEqual(t, openings[0], openings[1])
}
