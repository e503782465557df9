package checkpoint

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/vmenv"
)

// modelGuest runs in virtual time, and writes to the pages of its working set in turn.
type modelGuest struct {
	hypervisor.Throttler
	pages       int           // of the working set
	work, fault time.Duration // for each write, and what the first one to a page costs besides

	mu          sync.Mutex
	at          time.Time
	state       runState
	cpu, daemon time.Duration
	spent       time.Duration // on the next fault
	faulted     time.Duration
	dirty       int
	counts      int
}

type runState int

const (
	running   runState = iota
	blocked            // it has nothing to do
	preempted          // by the daemon
	crowded            // by another guest
)

// advance brings the guest up to now. mu is held.
func (g *modelGuest) advance() {
	d := time.Since(g.at)
	if g.at = time.Now(); g.state == preempted {
		g.daemon += d
	}
	if g.state != running {
		return
	}
	g.cpu, g.spent = g.cpu+d, g.spent+d
	faults := min(int(g.spent/(g.work+g.fault)), g.pages-g.dirty)
	g.dirty, g.faulted = g.dirty+faults, g.faulted+time.Duration(faults)*g.fault
	g.spent %= g.work + g.fault
}

func (g *modelGuest) do(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advance()
	f()
}

func (g *modelGuest) set(state runState) { g.do(func() { g.state = state }) }

func (g *modelGuest) Usage() (cpu time.Duration, runnable bool, _ error) {
	g.do(func() { cpu, runnable = g.cpu, g.state != blocked })
	return cpu, runnable, nil
}

func (g *modelGuest) Dirty() (dirty int, _ error) {
	g.do(func() { dirty, g.counts = g.dirty, g.counts+1 })
	return dirty, nil
}

func (g *modelGuest) KeepLog(func(int, bool) bool) {}

// metered returns a copier that measures the guest.
func metered(t *testing.T, g *modelGuest) *copier {
	c := NewSource(t.Context(), Config{}, &recordedGuest{}).copier
	g.at = time.Now()
	c.meter.begin(g, func() (cpu time.Duration) {
		g.do(func() { cpu = g.daemon })
		return cpu
	}, &vmenv.Stall{})
	t.Cleanup(func() { c.throttle.set(nil) })
	return c
}

// runEpoch cleans the log, and lets the guest run under a limit of so many pages.
func (g *modelGuest) runEpoch(c *copier, length time.Duration, limit int) {
	var dirty int
	g.do(func() { dirty, g.dirty = g.dirty, 0 })
	c.meter.logRead(dirty, true)
	c.throttle.set(&throttleRule{guest: g, allowance: func() int { return limit }, poll: DefaultDirtyPoll})
	time.Sleep(length)
	synctest.Wait()
}

func shareOf(total times) float64 { return speed{{}, total}.share() }

func TestCostOfFaultsIsCalibrated(t *testing.T) {
	for name, g := range map[string]*modelGuest{
		"hardware, large hot set": {pages: 300_000, work: 200, fault: 2 * time.Microsecond},
		"hardware, tight loop":    {pages: 40, work: 200, fault: 2 * time.Microsecond},
		"emulator, large hot set": {pages: 3000, work: 10 * time.Microsecond, fault: 250 * time.Microsecond},
		"emulator, tight loop":    {pages: 40, work: 10 * time.Microsecond, fault: 250 * time.Microsecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := metered(t, g)
				for range 10 {
					g.runEpoch(c, time.Second, 1<<20)
				}
				total, _ := c.meter.measure()
				require.InEpsilon(t, 1-g.faulted.Seconds()/10, shareOf(total), 0.3)
			})
		})
	}
}

func TestWhatCountsAsLost(t *testing.T) {
	for name, tc := range map[string]struct {
		state           runState
		paused, waiting bool
		share           float64
	}{
		"idle":                          {state: blocked, share: 1},
		"busy":                          {state: running, share: 1},
		"paused":                        {state: blocked, paused: true, share: 0.25},
		"preempted by the daemon":       {state: preempted, share: 0.25},
		"preempted by another guest":    {state: crowded, share: 1},
		"idle while its replies wait":   {state: blocked, waiting: true, share: 0.25},
		"busy while its replies wait":   {state: running, waiting: true, share: 1},
		"paused while its replies wait": {state: preempted, paused: true, waiting: true, share: 0.25},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &modelGuest{work: time.Microsecond}
				m := &metered(t, g).meter
				time.Sleep(time.Second)
				g.set(tc.state)
				m.setPaused(tc.paused)
				m.stall.SetOutput(tc.waiting)
				time.Sleep(3 * time.Second)
				total, _ := m.measure()
				require.InDelta(t, tc.share, shareOf(total), 0.001)
			})
		})
	}
}

func TestSpeedShareIsThatOfTheLastSeconds(t *testing.T) {
	var s speed
	var total times
	require.Zero(t, s.share())
	for _, lost := range []time.Duration{time.Second, time.Second / 4} {
		for range speedWindow / time.Second {
			total.wall, total.paused = total.wall+time.Second, total.paused+lost
			s.add(total)
		}
		require.Positive(t, s.share())
		require.InDelta(t, 1-lost.Seconds(), s.share(), 0.01)
	}
}

// Each workload repeats a cycle, and its true share is the length of that without protection, divided by the length with it.
func TestSpeedShareOfWorkloads(t *testing.T) {
	const ms = time.Millisecond
	type cycle struct{ work, localDisk, mirror, held, pause, think time.Duration }
	for name, tc := range map[string]struct {
		cycle
		idleAfter time.Duration
	}{
		"idle":                           {cycle: cycle{pause: 40 * ms, think: 9 * time.Second}},
		"a request now and then":         {cycle: cycle{work: ms, held: 50 * ms, pause: 10 * ms, think: 6 * time.Second}},
		"one client":                     {cycle: cycle{work: 4 * ms, held: 110 * ms, pause: 40 * ms, think: 3 * ms}},
		"one client, who has left":       {cycle{work: 4 * ms, held: 110 * ms, pause: 40 * ms, think: 3 * ms}, 3 * time.Second},
		"one distant client":             {cycle: cycle{work: ms, held: 20 * ms, pause: ms, think: 30 * ms}},
		"a long latency target":          {cycle: cycle{work: 20 * ms, held: 400 * ms, pause: ms}},
		"flushes to a slow local disk":   {cycle: cycle{work: ms, localDisk: 20 * ms, mirror: ms}},
		"flushes that mirroring delays":  {cycle: cycle{work: 2 * ms, localDisk: 3 * ms, mirror: 25 * ms}},
		"a job that has ended a bit ago": {cycle{work: 100 * ms, pause: 400 * ms}, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &modelGuest{work: time.Microsecond, state: blocked}
				c := metered(t, g)
				m := &c.meter
				g.runEpoch(c, 0, 1<<20)
				var s speed
				pass := func(d time.Duration) { // and poll as the loop does
					const poll = node.PollInterval
					for end := time.Now().Add(d); time.Now().Before(end); {
						time.Sleep(min(time.Until(end), time.Until(time.Now().Truncate(poll).Add(poll))))
						if synctest.Wait(); time.Now().Truncate(poll).Equal(time.Now()) {
							s.add(*m.totals.Load())
						}
					}
				}
				for began := time.Now(); time.Since(began) < 2*speedWindow; {
					g.set(running)
					pass(tc.work)
					g.set(blocked)
					m.stall.AddRequests(1)
					m.stall.AddOperations(1)
					pass(tc.localDisk)
					m.stall.AddOperations(-1)
					pass(tc.mirror)
					m.stall.AddRequests(-1)
					m.stall.SetOutput(tc.held > 0)
					pass(tc.held)
					m.setPaused(true)
					pass(tc.pause)
					m.setPaused(false)
					m.stall.SetOutput(false)
					pass(tc.think)
				}
				pass(tc.idleAfter)
				unprotected := tc.work + tc.localDisk + tc.think
				want := unprotected.Seconds() / (unprotected + tc.mirror + tc.held + tc.pause).Seconds()
				require.InEpsilon(t, want, s.share(), 0.25)
			})
		})
	}
}

func TestDirtyPagesAreCountedAsOftenAsTheLimitDemands(t *testing.T) {
	for name, tc := range map[string]struct {
		state       runState
		limit       int
		least, most int // counts in ten seconds
	}{
		"idle":             {blocked, 10_000, 39, 41},
		"busy":             {running, 1 << 20, 200, 210},
		"busy, near limit": {running, 10_000, 1400, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &modelGuest{pages: 4000, work: 200, fault: 2 * time.Microsecond}
				c := metered(t, g)
				g.runEpoch(c, time.Second, tc.limit)
				g.do(func() { g.state, g.counts = tc.state, 0 })
				g.runEpoch(c, 10*time.Second, tc.limit)
				require.GreaterOrEqual(t, g.counts, tc.least)
				require.LessOrEqual(t, g.counts, tc.most)
			})
		})
	}
}
