package transparent

import (
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
)

// The layouts of the model's kernel.
const (
	watchNode, watchCallback, watchBytes                   = 16, 40, 48
	deviceNodename, deviceOtherend, deviceWatch, deviceDev = 8, 16, 32, 80
	driverData, otherendChanged                            = 120, 40

	readBaseCycleLast, readBaseNanoseconds, readBaseBytes = 16, 40, 56

	infoRings, infoRingCount, infoRingBytes = 16, 24, 28
	ringConsumed, ringShared, ringShadows   = 12, 24, 64
	shadowOwner, shadowBytes                = 112, 160
	hotTaskStack, hotIRQStack               = 24, 40

	dataKeeper, dataShadow, dataLock, dataBytes = 8, 160, 312, 320 // struct tk_data
)

// Each of these kernels has other tables or variables than the one before it.
var (
	linux61  = linuxtest.Options{}
	linux612 = linuxtest.Options{Release: "6.12.9"}
	linux618 = linuxtest.Options{Release: "6.18.15", Offsets: linuxtest.BaseRelative}
	linux73  = linuxtest.Options{Release: "7.3.8", Offsets: linuxtest.SelfRelative}

	kernels = []linuxtest.Options{linux61, linux612, linux618, linux73}
)

var kernelLocks = []string{
	"watchdog_lock", "gnttab_list_lock", "irq_mapping_update_lock", "cpu_add_remove_lock",
	"xs_state_users", "xs_watch_rwsem", "xs_response_mutex", "xenwatch_mutex",
}

var kernelVariables = []string{
	"nr_cpu_ids", "__per_cpu_offset", "xen_percpu_upcall", "evtchn_ops", "evtchn_ops_fifo", "evtchn_ops_2l", "event_array", "event_array_pages",
	"gnttab_interface", "gnttab_v1_ops", "gnttab_v2_ops", "nr_grant_frames", "xen_auto_xlat_grant_frames", "watches", "xenbus_frontend",
	"xen_clocksource", "clocksource_tsc", "xen_clock", "xen_sched_clock_offset", "last_value", "watchdog_reset_pending",
	"tk_fast_mono", "tk_fast_raw", "modules", "uevent_seqnum",
}

func (g *guest) declareVariables(names ...string) {
	for _, name := range names {
		g.at[name] = g.Variable(name, make([]byte, 128))
	}
}

// declareSymbols fills g.at, with the offsets of per-CPU variables too.
func (g *guest) declareSymbols() {
	g.declareVariables(append(kernelVariables, kernelLocks...)...)
	for _, name := range []string{"xen_vcpu_id", "xen_vcpu", "xen_vcpu_info", "cpu_control_block", "xen_runstate", "old_runstate_time"} {
		g.at[name] = g.PerCPU(name, 64)
	}
	hasTKData := g.Offsets != linuxtest.AbsolutePerCPU
	if hasTKData {
		core := g.Variable("timekeeper_data", make([]byte, 2*dataBytes))
		g.at["tk_core"], g.at["shadow_timekeeper"], g.at["timekeeper_lock"] = core, core+dataShadow, core+dataLock
	} else {
		g.declareVariables("tk_core", "shadow_timekeeper", "timekeeper_lock")
	}
	if g.Release == "" {
		g.declareVariables("preempt_dynamic_mode")
	}
	g.put("modules", g.at["modules"])
	if g.builtInWatchdog {
		g.Function("xen_wdt_start", functionBytes)
		g.declareVariables("wdt")
	}
	if g.auxiliaryClocks {
		g.Function("ktime_get_aux", functionBytes)
		g.declareVariables("aux_timekeepers", "aux_clock_mutex")
	}
	if g.Release == "" || hasTKData {
		g.at["task stack"], g.at["irq stack"] = g.PerCPU("cpu_current_top_of_stack", 8), g.PerCPU("hardirq_stack_ptr", 8)
	} else {
		hot := g.PerCPU("pcpu_hot", 64)
		g.at["task stack"], g.at["irq stack"] = hot+hotTaskStack, hot+hotIRQStack
	}
	for _, name := range append([]string{
		"default_idle", "pvclock_clocksource_read", "xen_sched_clock", "xen_steal_clock", "xen_steal_clock.cold", "handle_irq",
		"__x86_return_thunk", "backend_changed", "shutdown_handler",
	}, g.functions...) {
		g.at[name] = g.Function(name, functionBytes).Start
	}
}

const functionBytes = 64

func member(name string, offset int, t linuxtest.Type) linuxtest.Member {
	return linuxtest.Member{Name: name, Offset: offset, Type: t}
}

func (g *guest) declareTypes() {
	u32, u64 := g.Int(4), g.Int(8)
	rawLock := g.Struct("raw_spinlock", 4, member("raw_lock", 0, u32))
	g.Struct("spinlock", 4, member("rlock", 0, rawLock))
	g.Struct("mutex", 32, member("owner", 0, u64))
	g.Struct("rw_semaphore", 40, member("count", 0, u64))
	g.Struct("pcpu_hot", 64, member("top_of_stack", hotTaskStack, u64), member("hardirq_stack_ptr", hotIRQStack, u64))
	g.Struct("grant_frames", 24, member("pfn", 0, u64))
	g.Struct("xen_bus_type", 128, member("otherend_changed", otherendChanged, u64))
	watch := g.Struct("xenbus_watch", watchBytes,
		member("list", 0, g.Struct("", 16, member("next", 0, u64))), member("node", watchNode, u64), member("callback", watchCallback, u64))
	g.Struct("xenbus_device", 256, member("nodename", deviceNodename, u64), member("otherend", deviceOtherend, u64),
		member("otherend_watch", deviceWatch, watch), member("dev", deviceDev, g.Struct("device", 128, member("driver_data", driverData, u64))))

	base := g.Struct("tk_read_base", readBaseBytes, member("clock", 0, u64), member("cycle_last", readBaseCycleLast, u64))
	sequence := g.Struct("seqcount_raw_spinlock", 4, member("seqcount", 0, g.Struct("seqcount", 4, member("sequence", 0, u32))))
	keeper := g.Struct("timekeeper", 2*readBaseBytes, member("tkr_mono", 0, base), member("tkr_raw", readBaseBytes, base))
	g.Struct("tk_data", dataBytes, member("seq", 0, sequence), member("timekeeper", dataKeeper, keeper),
		member("shadow_timekeeper", dataShadow, keeper), member("lock", dataLock, rawLock))
	g.Struct("tk_fast", 8+2*readBaseBytes, member("seq", 0, u32), member("base", 8, g.Array(base, 2)))

	g.declareModuleTypes()
	if g.noBlkfrontTypes {
		return
	}
	g.Module("xen_blkfront", func() {
		shadow := g.Struct("blk_shadow", shadowBytes, member("req", 0, g.Struct("blkif_request", 112)), member("request", shadowOwner, u64))
		ring := g.Struct("blkif_front_ring", ringShadows, member("rsp_cons", ringConsumed, u32), member("sring", ringShared, u64))
		g.Struct("blkfront_ring_info", ringShadows, member("ring", 0, ring), member("shadow", ringShadows, g.Array(shadow, 0)))
		g.Struct("blkfront_info", 64, member("rinfo", infoRings, u64), member("nr_rings", infoRingCount, u32), member("rinfo_size", infoRingBytes, u32))
	})
}

// readBases returns the eight copies of the time base.
func (g *guest) readBases() (bases []uint64) {
	for _, pair := range []uint64{g.at["tk_core"] + dataKeeper, g.at["shadow_timekeeper"], g.at["tk_fast_mono"] + 8, g.at["tk_fast_raw"] + 8} {
		bases = append(bases, pair, pair+readBaseBytes)
	}
	return bases
}

// readXenClock computes the host's time from a CPU's vcpu_info. It never returns less than it has before, on any CPU.
func (g *guest) readXenClock(cpu int) uint64 {
	info := g.perCPU(cpu, "xen_vcpu_info")
	now := max(g.get(info+48)+(g.xen.tsc-g.get(info+40))/2, g.get(g.at["last_value"]))
	g.PutUint64(g.at["last_value"], now)
	return now
}

// monotonic reads a copy of the time base. A clocksource that is behind it counts as standing still.
func (g *guest) monotonic(cpu int, base uint64) (ns, cycles uint64) {
	cycles, perNanosecond := g.xen.tsc, int64(2)
	if g.get(base) == g.at["xen_clocksource"] {
		cycles, perNanosecond = g.readXenClock(cpu), 1
	}
	return g.get(base+readBaseNanoseconds) + uint64(max(int64(cycles-g.get(base+readBaseCycleLast)), 0)/perNanosecond), cycles
}

// tick brings the time base up to date.
func (g *guest) tick() {
	for _, base := range g.readBases() {
		ns, cycles := g.monotonic(0, base)
		g.PutUint64(base+readBaseNanoseconds, ns)
		g.PutUint64(base+readBaseCycleLast, cycles)
	}
}

func (g *guest) schedClock(cpu int) uint64 {
	return g.readXenClock(cpu) - g.get(g.at["xen_sched_clock_offset"])
}

// runstateTimes returns how long a CPU has been in each runstate, in all its domains. Steal time is the sum of two of them.
func (g *guest) runstateTimes(cpu int) (times [runstates]uint64) {
	for i := range times {
		times[i] = g.get(g.perCPU(cpu, "xen_runstate")+16+8*uint64(i)) + g.get(g.perCPU(cpu, "old_runstate_time")+8*uint64(i))
	}
	return times
}

// schedule does what Xen does before it lets the guest's vCPUs run.
func (g *guest) schedule() {
	g.xen.publishTime()
	for cpu, v := range g.xen.vcpus {
		for i, word := range g.xen.runstate[cpu] {
			g.PutUint64(v.runstateArea+8*uint64(i), word)
		}
	}
}
