package transparent

import (
	"errors"
	"math/bits"
	"slices"
	"time"
)

// clock has the words of a guest's kernel that refer to its host's time. Xen's clock counts from the host's boot, and has no offset per domain.
type clock struct {
	// Instants hold a reading of the host's clock. They move with it.
	Instants []uint64 `json:"instants"`
	// Newest is the highest reading on any vCPU. The kernel itself resets it when it resumes on another host.
	Newest uint64 `json:"newest"`
	// Sequences are the 32-bit sequence counts that make a reader start again.
	Sequences []uint64 `json:"sequences"`
	// WatchdogResets counts the rounds in which the clocksource watchdog must not compare clocks.
	WatchdogResets uint64 `json:"watchdogResets"`
}

// clockSymbols are the virtual addresses from which a clock is made.
type clockSymbols struct {
	xenSource, vdso                     uint64
	schedOffset, newest, watchdogResets uint64
	readBases                           []uint64 // struct tk_read_base; the first one is that of CLOCK_MONOTONIC
	source, cycleLast                   uint64   // offsets in that
	sequences                           []uint64
	auxiliary                           uint64 // the bitmap of enabled auxiliary clocks; 0: the kernel has none
	preemption                          uint64 // see resolvePreemption; 0: it does not matter
}

// clockFunctions hold a reading of the host's clock, or of its runstate times, in a register that no lock and no sequence count guards.
var clockFunctions = []string{
	"pvclock_clocksource_read", "pvclock_clocksource_read_nowd", "__pvclock_clocksource_read", "xen_clocksource_read", "xen_sched_clock",
	"pvclock_read_wallclock", "xen_steal_clock", "xen_get_runstate_snapshot", "xen_get_runstate_snapshot_cpu", "xen_get_runstate_snapshot_cpu_delta",
}

func (k *kernel) resolveClock(r *resolver) {
	c := &k.clock
	c.xenSource, c.vdso = r.symbol("xen_clocksource"), r.symbol("xen_clock")
	c.schedOffset, c.newest, c.watchdogResets = r.symbol("xen_sched_clock_offset"), r.symbol("last_value"), r.symbol("watchdog_reset_pending")
	c.source, c.cycleLast = r.field("tk_read_base", "clock", 8), r.field("tk_read_base", "cycle_last", 8)

	k.resolveTimekeeper(r)
	c.resolvePreemption(r)
	for _, name := range []string{"tk_fast_mono", "tk_fast_raw"} {
		fast := r.symbol(name)
		c.sequences = append(c.sequences, fast+r.offset("tk_fast", "seq"))
		c.readBases = append(c.readBases, fast+r.offset("tk_fast", "base[0]"), fast+r.offset("tk_fast", "base[1]"))
	}

	r.symbol("xen_sched_clock") // the others may be inlined
	for _, name := range clockFunctions {
		k.clockCode = append(k.clockCode, r.tables.Function(name)...)
	}
}

// resolveTimekeeper finds the system's timekeeper, with its shadow copy, its sequence count and its lock.
func (k *kernel) resolveTimekeeper(r *resolver) {
	var sequence, keeper, shadow, spinlock uint64
	if r.has("timekeeper_data") { // since Linux 6.17; the system's is the first of this array
		core := r.symbol("timekeeper_data")
		sequence, spinlock = core+r.field("tk_data", "seq.seqcount.sequence", 4), core+r.offset("tk_data", "lock")
		keeper, shadow = core+r.offset("tk_data", "timekeeper"), core+r.offset("tk_data", "shadow_timekeeper")
	} else {
		// BTF has no name for the type of tk_core: a sequence count, and then a struct timekeeper at its alignment. describeClock checks that.
		sequence, spinlock = r.symbol("tk_core"), r.symbol("timekeeper_lock")
		keeper, shadow = sequence+(r.size("seqcount_raw_spinlock")+7)&^7, r.symbol("shadow_timekeeper")
	}
	c, mono, raw := &k.clock, r.offset("timekeeper", "tkr_mono"), r.offset("timekeeper", "tkr_raw")
	c.sequences, c.readBases = []uint64{sequence}, []uint64{keeper + mono, keeper + raw, shadow + mono, shadow + raw}
	k.locks = append(k.locks, lock{"timekeeper_lock", spinlock + r.field("raw_spinlock", "raw_lock", 4), 4})

	// With CONFIG_POSIX_AUX_CLOCKS, the rest of the array are further timekeepers. One that is being enabled reads the clock before its bit is set.
	if r.has("ktime_get_aux") {
		c.auxiliary = r.symbol("aux_timekeepers")
		k.locks = append(k.locks, lock{"aux_clock_mutex", r.symbol("aux_clock_mutex") + r.field("mutex", "owner", 8), 8})
	}
}

// resolvePreemption is for Linux 6.1 and 6.2, whose xen_sched_clock can be preempted between its reading and the subtraction of the
// offset. Such a task would combine the old host's reading with the new host's offset.
func (s *clockSymbols) resolvePreemption(r *resolver) {
	switch {
	case r.has("pvclock_clocksource_read_nowd"): // it came with the correction
	case r.has("preempt_dynamic_mode"):
		s.preemption = r.symbol("preempt_dynamic_mode")
	case r.has("preempt_schedule") && r.err == nil:
		r.err = errors.New(preemptible)
	}
}

const preemptible = "its kernel is fully preemptible, which needs Linux 6.3 or later"

func (s *clockSymbols) preempts(v *virtual) bool {
	const full = 2 // of preempt=, which can also be changed in debugfs
	return s.preemption != 0 && v.uint32(s.preemption) == full
}

// usesAuxiliary reports whether the guest has enabled an auxiliary clock. The twin would not move its time base.
func (s *clockSymbols) usesAuxiliary(v *virtual) bool {
	return s.auxiliary != 0 && v.uint64(s.auxiliary) != 0
}

// describeClock needs timekeeper_lock to be free: all eight copies of the time base then have the same source and the same reading.
func (k *kernel) describeClock(v *virtual) clock {
	s := &k.clock
	if v.uint64(s.vdso) != 0 {
		v.fail("its programs read Xen's clock directly, because Xen runs with clocksource=tsc")
	}
	if s.usesAuxiliary(v) {
		v.fail("it has enabled an auxiliary clock in /sys/kernel/time/aux_clocks")
	}
	if s.preempts(v) {
		v.fail(preemptible)
	}
	c := clock{Instants: []uint64{v.physical(s.schedOffset)}, Newest: v.physical(s.newest), WatchdogResets: v.physical(s.watchdogResets)}
	source, reading := v.uint64(s.readBases[0]+s.source), v.uint64(s.readBases[0]+s.cycleLast)
	for _, base := range s.readBases {
		if source == 0 || v.uint64(base+s.source) != source || v.uint64(base+s.cycleLast) != reading {
			v.fail("its kernel's clock variables are not as its tables say")
		}
		if source == s.xenSource { // any other source, such as the TSC, is part of the HVM context
			c.Instants = append(c.Instants, v.physical(base+s.cycleLast))
		}
	}
	if newest := v.uint64(s.newest); source == s.xenSource && newest != 0 && reading > newest { // 0: it has only just resumed
		v.fail("its kernel's clock variables are not as its tables say")
	}
	for _, sequence := range s.sequences {
		c.Sequences = append(c.Sequences, v.physical(sequence))
	}
	return c
}

// Offsets in struct vcpu_info: xen.h.
const (
	infoBytes         = 64
	infoUpcallPending = 0
	infoTSC           = 40
	infoTime          = 48
	infoMultiplier    = 56
	infoShift         = 60
)

// hostTime returns what a vCPU reads from its host's clock when its time stamp counter shows tsc.
func hostTime(info []byte, tsc uint64) uint64 {
	ticks := uint64(max(int64(tsc-order.Uint64(info[infoTSC:])), 0))
	if shift := int(int8(info[infoShift])); shift < 0 {
		ticks >>= -shift
	} else {
		ticks <<= shift
	}
	high, low := bits.Mul64(ticks, uint64(order.Uint32(info[infoMultiplier:])))
	return order.Uint64(info[infoTime:]) + (high<<32 | low>>32)
}

// timeAt returns the host's time at the moment of an HVM context, as the fastest of its vCPUs sees it.
func (s *setup) timeAt(p *physical, c *hvmContext) (now uint64) {
	for _, online := range c.cpus {
		if i := slices.IndexFunc(s.VCPUs, func(v vcpu) bool { return v.ID == online.id }); i >= 0 {
			now = max(now, hostTime(p.bytes(s.VCPUs[i].Info, infoBytes), online.get(cpuTSC)))
		}
	}
	return now
}

// longestGap bounds the time that the guest sees pass between its checkpoint and the failover. It is well below the 20 s after which Linux
// reports a lockup. The guest's wall clock is late by the rest.
const longestGap = 10 * time.Second

// move makes the guest take this host's time to for what the other one's time from was.
func (c *clock) move(p *physical, from, to uint64) {
	for _, instant := range c.Instants {
		p.put64(instant, p.uint64(instant)+to-from)
	}
	p.put64(c.Newest, 0)
	for _, sequence := range c.Sequences {
		p.put32(sequence, p.uint32(sequence)+2) // the lowest bit selects a copy, or says that a writer is at work
	}
	p.put32(c.WatchdogResets, p.uint32(c.WatchdogResets)+1)
}

// A struct vcpu_runstate_info has a state, the time of its entry, and the time spent in each of the runstates.
const (
	runstates     = 4
	runstateWords = 2 + runstates
)

// moveRunstate replaces the other host's account of a vCPU's time with now, so that the guest's steal time continues where it was.
func (v *vcpu) moveRunstate(p *physical, now []byte) {
	for i, old := range v.OldRunstate {
		p.put64(old, p.uint64(old)+p.uint64(v.Runstate[2+i])-order.Uint64(now[(2+i)*8:]))
	}
	for i, word := range v.Runstate {
		p.put64(word, order.Uint64(now[i*8:]))
	}
}
