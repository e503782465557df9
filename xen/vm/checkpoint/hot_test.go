package checkpoint

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

// series takes checkpoints of a guest that writes to the same hot pages in each epoch, and to fresh ones only once.
type series struct {
	hotSet
	logged int
}

// run returns how many pages were faulted on and copied in so many checkpoints.
func (s *series) run(checkpoints, hot, fresh int) (faults, copies int) {
	const most, fault, copyCost = 50_000, 4 * time.Microsecond, 500 * time.Nanosecond
	for range checkpoints {
		time.Sleep(10 * time.Millisecond)
		pages := max(s.logged, hot) + fresh
		faults, copies = faults+pages-s.logged, copies+pages
		if s.logged = 0; s.keep(pages, most, fault) {
			s.logged = pages
		}
		s.encoded(pages, hot+fresh, time.Duration(pages)*copyCost)
	}
	return faults, copies
}

func TestDirtyLogIsKeptWhileThatCostsLess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s series
		faults, _ := s.run(1000, 20_000, 0)
		require.Equal(t, 20_000, faults, "a hot set faults once")
		faults, _ = s.run(1000, 20_000, 0)
		require.Equal(t, 20_000, faults, "and again when that costs little of the time since")

		s.run(3, 100, 0)
		require.LessOrEqual(t, s.logged, 100, "the guest has calmed down")

		faults, copies := s.run(1000, 1000, 100)
		require.Less(t, faults, 1000*1100/5, "a hot set that drifts")
		require.Less(t, copies, 1000*1100*5/2)

		_, copies = s.run(1000, 0, 1000)
		require.Less(t, copies, 1000*1000*11/10, "pages that are written once are hardly ever copied again")

		s.run(300, 1000, 0)
		faults, _ = s.run(100, 1000, 0)
		require.LessOrEqual(t, faults, 3000, "a new hot set is found")

		s.run(1, 50_001, 0)
		require.Zero(t, s.logged, "it does not fit")
	})
}

func TestScatteredHotSetIsCleanedLessOften(t *testing.T) {
	require.Equal(t, 3, countRegions([]state.Frame{0, 511, 512, 5000}))
	synctest.Test(t, func(t *testing.T) {
		dense, scattered := series{hotSet: hotSet{regions: 2}}, series{hotSet: hotSet{regions: 1000}}
		denseFaults, _ := dense.run(1000, 1000, 100)
		scatteredFaults, _ := scattered.run(1000, 1000, 100)
		require.Less(t, scatteredFaults, denseFaults)
	})
}
