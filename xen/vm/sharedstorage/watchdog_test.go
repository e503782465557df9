package sharedstorage

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/lease"
	"holdfast/xen/hypervisor"
)

// xen is a watchdog whose caller is killed after some calls.
type xen struct {
	now    uint32
	ends   [hypervisor.WatchdogTimers]uint32 // 0: free
	record []byte
	calls  int // that still succeed
}

func (x *xen) call(do func()) error {
	if x.calls--; x.calls < 0 {
		return errors.New("killed")
	}
	do()
	return nil
}

func (x *xen) AllocateTimer(seconds uint32) (int, error) {
	for i, end := range x.ends {
		if end == 0 {
			return i + 1, x.SetTimer(i+1, seconds)
		}
	}
	return 0, hypervisor.ErrNoTimer
}

func (x *xen) SetTimer(timer int, seconds uint32) error {
	return x.call(func() { x.ends[timer-1] = (x.now + seconds) * min(seconds, 1) })
}

func (x *xen) HangTimeout() (time.Duration, error) { return maxHangTimeout, nil }

func (x *xen) CrashKernelLoaded() (bool, error) { return false, nil }
func (x *xen) StoreTimers(record []byte) error  { return x.call(func() { x.record = record }) }
func (x *xen) LoadTimers() ([]byte, error)      { return x.record, nil }

// Daemons die between any two calls, and most rounds are not granted. The host is still reset within the timeout after the start of the
// last round that was, and one complete round removes every older timer.
func TestRestartsDoNotExtendTheLease(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const timeout = 30
		x := &xen{calls: 100}
		w := &watchdog{device: x}
		require.NoError(t, errors.Join(w.next(timeout*time.Second), w.keep()))
		limit := uint32(timeout)
		for range 10 {
			x.now++
			x.calls = rapid.IntRange(0, 4).Draw(t, "calls")
			err, granted := w.next(timeout*time.Second), rapid.Bool().Draw(t, "granted")
			if granted && err == nil {
				limit, err = x.now+timeout, w.keep()
			}
			require.LessOrEqual(t, min(x.ends[0], x.ends[1]), limit)
			if granted && err == nil {
				require.Equal(t, limit, min(x.ends[0], x.ends[1]))
			}
			if err != nil || rapid.Bool().Draw(t, "restart") {
				w = &watchdog{device: x}
				require.NoError(t, w.takeOver())
			}
		}
	})
}

func TestStoredTimersOpen(t *testing.T) {
	timers, err := parseTimers([]byte(`{"format":1,"guard":2,"next":1}`))
	require.NoError(t, err)
	require.Equal(t, lease.Timers{Guard: 2, Next: 1}, timers)
}

func FuzzTimersRecord(f *testing.F) {
	for _, seed := range []string{`{"format":1,"guard":2}`, `{"format":1,"guard":1,"next":1}`, `{"format":1,"next":3}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		if timers, err := parseTimers(record); err == nil {
			next := timers.Start()
			require.Contains(t, []int{1, 2}, next)
			require.NotEqual(t, timers.Guard, next, "the guard would be restarted")
		}
	})
}

// Members of different releases rely on each other's times.
func TestLeaseTimes(t *testing.T) {
	c := Lease()
	require.NoError(t, c.Validate())
	require.Equal(t, 30*time.Second, c.Timeout)
	require.Equal(t, 36217*time.Millisecond, c.Wait().Round(time.Millisecond))
}
