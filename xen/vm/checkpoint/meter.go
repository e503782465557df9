package checkpoint

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/iolock"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/vmenv"
)

// meter measures what protection costs a guest. Xen tells only its CPU time, whether it is runnable, and how many pages are dirty. From
// these the time between two readings is divided:
//
//	paused     by checkpoints and the throttle                                       lost
//	running    its CPU time; of that, new dirty pages × the cost of a fault are      lost
//	stolen     it was runnable at both readings, and the daemon had the processor    lost
//	idle       the rest; as far as output or disk requests wait (vmenv.Stall), it is lost
//
// It is safe for concurrent use. Without a guest it measures nothing, and its figures are zero.
type meter struct {
	totals atomic.Pointer[times] // total at the last count, for the loop, which must not wait for a hypercall

	mu        iolock.Mutex
	guest     hypervisor.Meter
	daemonCPU func() time.Duration
	stall     *vmenv.Stall
	last      reading
	paused    bool
	total     times

	dirty     int     // pages at the last count
	counted   reading // the last count
	cleanedAt time.Time
	faults    faultCost
}

type reading struct {
	at                   time.Time
	cpu, daemon, stalled time.Duration
	runnable             bool
}

// times are sums since a meter began. A guest with several busy processors runs for no more than the time that has passed.
type times struct {
	wall, paused, running, faults, stolen, waited time.Duration
}

func (t times) since(u times) times {
	return times{t.wall - u.wall, t.paused - u.paused, t.running - u.running, t.faults - u.faults, t.stolen - u.stolen, t.waited - u.waited}
}

func (t times) lost() time.Duration   { return t.paused + t.faults + t.stolen + t.waited }
func (t times) useful() time.Duration { return t.running - t.faults }

// idle returns the time in which the guest neither ran nor was kept from it.
func (t times) idle() time.Duration { return t.wall - t.useful() - t.lost() }

// processCPU returns the CPU time of this process.
func processCPU() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // it fails only for an unknown clock
	return time.Duration(t.Nano())
}

// begin measures a guest from now on, or with nil none. The totals go on.
func (m *meter) begin(guest hypervisor.Meter, daemonCPU func() time.Duration, stall *vmenv.Stall) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.guest, m.daemonCPU, m.stall = guest, daemonCPU, stall
	m.last, m.paused = reading{}, false
	m.read()
	m.dirty, m.counted = 0, m.last
}

// setPaused takes a reading, from which on the guest is paused or runs.
func (m *meter) setPaused(paused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.read()
	m.paused = paused
}

// measure takes a reading, and returns the totals and whether the guest is runnable.
func (m *meter) measure() (times, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.read()
	return m.total, m.last.runnable
}

// read takes a reading. mu is held.
func (m *meter) read() {
	if m.guest == nil {
		return
	}
	cpu, runnable, err := m.guest.Usage()
	if err != nil { // the domain is gone, which the next checkpoint reports
		m.last.runnable = false
		return
	}
	last, now := m.last, reading{time.Now(), cpu, m.daemonCPU(), m.stall.Total(), runnable}
	if m.last = now; last.at.IsZero() {
		return
	}
	d := times{wall: now.at.Sub(last.at)}
	if m.paused {
		d.paused = d.wall
	}
	d.running = min(now.cpu-last.cpu, d.wall-d.paused)
	idle := d.wall - d.paused - d.running
	if last.runnable && now.runnable {
		d.stolen = min(idle, now.daemon-last.daemon) // what other guests take is no cost of protection
		idle -= d.stolen
	}
	d.waited = min(idle, now.stalled-last.stalled)
	t := &m.total
	t.wall, t.paused, t.running = t.wall+d.wall, t.paused+d.paused, t.running+d.running
	t.stolen, t.waited = t.stolen+d.stolen, t.waited+d.waited
}

// staleCount is the age at which a count is repeated although the guest has hardly run: dom0 writes to its memory too.
const staleCount = 250 * time.Millisecond

// count returns the number of dirty pages. Xen pauses the guest to count them, so the last count serves until the guest has used so
// much CPU time since.
func (m *meter) count(guest hypervisor.Throttler, cpu time.Duration) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.read(); m.guest != nil && m.last.cpu-m.counted.cpu < cpu && time.Since(m.counted.at) < staleCount {
		return m.dirty, nil
	}
	dirty, err := guest.Dirty()
	if err == nil {
		m.record(dirty)
	}
	return dirty, err
}

// logRead notes that the dirty log was read with so many pages, and whether that has cleaned it.
func (m *meter) logRead(dirty int, cleaned bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.guest == nil {
		return
	}
	m.read()
	if m.record(dirty); cleaned {
		m.dirty, m.cleanedAt = 0, time.Now()
		m.faults.cleaned()
	}
}

// record accounts for the faults up to a count at the last reading. mu is held.
func (m *meter) record(dirty int) {
	pages, cpu, wall := max(dirty-m.dirty, 0), m.last.cpu-m.counted.cpu, m.last.at.Sub(m.counted.at)
	if m.dirty, m.counted = dirty, m.last; cpu > 0 {
		m.faults.observe(pages, cpu, wall)
		lost := min(time.Duration(pages)*m.faults.each, cpu)
		m.total.faults += time.Duration(float64(lost) * min(float64(wall)/float64(cpu), 1))
	}
	total := m.total
	m.totals.Store(&total)
}

// dirtying is what is known about how a guest fills its dirty log.
type dirtying struct {
	fault     time.Duration // what one costs; 0: not known
	fastest   time.Duration // the least time for a page that the guest has shown; 0: not known
	cleanedAt time.Time
}

func (m *meter) dirtying() dirtying {
	m.mu.Lock()
	defer m.mu.Unlock()
	return dirtying{m.faults.each, m.faults.fastest, m.cleanedAt}
}

// faultCost estimates what a guest pays for the first write to a page after the log was cleaned. That is below a microsecond with
// Intel's PML and up to a millisecond under emulation, and Xen does not count it.
//
// The guest's CPU time for each new dirty page is an upper bound, which is tight while it does nothing but fault. That is so in a burst,
// and mostly just after a cleaning. So every low sample lowers the estimate, and only the first one after a cleaning may raise it.
type faultCost struct {
	each    time.Duration
	fastest time.Duration

	pages     int // of the sample so far
	cpu, wall time.Duration
	first     bool
}

const (
	// samplePages is the least for a sample. A timer tick dirties about as many.
	samplePages = 16
	// burstPages is the least that says something about the rate that a guest can sustain.
	burstPages = 256
)

func (f *faultCost) cleaned() { f.pages, f.cpu, f.wall, f.first = 0, 0, 0, true }

func (f *faultCost) observe(pages int, cpu, wall time.Duration) {
	if f.pages, f.cpu, f.wall = f.pages+pages, f.cpu+cpu, f.wall+wall; f.pages < samplePages {
		return
	}
	if perPage := f.wall / time.Duration(f.pages); f.pages >= burstPages && (f.fastest == 0 || perPage < f.fastest) {
		f.fastest = perPage
	}
	switch sample := f.cpu / time.Duration(f.pages); {
	case f.each == 0 && f.first:
		f.each = sample
	case sample < f.each && 8*f.cpu >= f.wall: // else the backends may have written those pages, which costs the guest nothing
		f.each = max(sample, f.each/2)
	case sample > f.each && f.first:
		f.each = min(sample, f.each+f.each/8+1)
	}
	f.pages, f.cpu, f.wall, f.first = 0, 0, 0, false
}
