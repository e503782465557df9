package transparent

import (
	"cmp"
	"fmt"

	"holdfast/xen/dom0/gueststate/linux"
)

// checkVersion accepts the versions of Linux that the package comment lists. The tables say where a kernel keeps a variable, but not
// whether another version has one more that holds the host's time.
func checkVersion(major, minor int) error {
	if major == 6 && (1 <= minor && minor <= 12 || 17 <= minor && minor <= 19) || major == 7 && minor <= 3 {
		return nil
	}
	return fmt.Errorf("it runs Linux %d.%d, and only 6.1 to 6.12 and 6.17 to 7.3 are supported", major, minor)
}

// kernel has the virtual addresses and the layouts that the package needs of a guest's kernel. All come from its tables.
type kernel struct {
	space   linux.Space
	syscall uint64 // what MSR LSTAR holds while this kernel runs

	locks        []lock        // must be free at a checkpoint
	watchHandler lock          // one of them
	clockCode    []linux.Range // no vCPU may be inside at a checkpoint
	clock        clockSymbols

	cpuCount, cpuOffsets uint64
	perCPU               struct{ id, info, ownInfo, control, runstate, oldRunstate, taskStack, irqStack uint64 }

	upcall, eventOps, fifoOps, eventArray, eventPages uint64
	grantOps, grantV1Ops, grantFrames, grantPages     uint64

	watches        uint64
	backendChanged uint64 // points to the callback of a frontend's watch on its backend
	watch          struct{ list, path, callback uint64 }
	device         struct{ watch, name, backend, driverData uint64 }

	watchdog watchdogDriver
	irqs     *irqLayout
	blkfront *blkfrontLayout // nil: the driver was not loaded, or has no BTF
}

// lock is a word that is zero unless the guest is in the middle of something.
type lock struct {
	name          string
	address, size uint64
}

// resolver looks names up, and keeps its first error.
type resolver struct {
	tables *linux.Kernel
	err    error
}

func (r *resolver) symbol(name string) uint64 {
	address, err := r.tables.Symbol(name)
	r.err = cmp.Or(r.err, err)
	return address
}

func (r *resolver) has(symbol string) bool { return len(r.tables.Symbols(symbol)) > 0 }

// field returns the offset of a member, which must have that size.
func (r *resolver) field(structure, path string, size uint64) uint64 {
	offset, has, err := r.tables.Field(structure, path)
	if err == nil && has != size {
		err = fmt.Errorf("its kernel's %s.%s has %d bytes instead of %d", structure, path, has, size)
	}
	r.err = cmp.Or(r.err, err)
	return offset
}

// offset is field for a member of any size.
func (r *resolver) offset(structure, path string) uint64 {
	offset, _, err := r.tables.Field(structure, path)
	r.err = cmp.Or(r.err, err)
	return offset
}

func (r *resolver) size(structure string) uint64 {
	_, size, err := r.tables.Field(structure, "")
	r.err = cmp.Or(r.err, err)
	return size
}

// loadKernel reads a guest's tables through from. The result reads the guest through later.
func loadKernel(from, later linux.Memory, registers linux.Registers) (*kernel, error) {
	tables, err := linux.Open(from, registers)
	if err != nil {
		return nil, err
	}
	if err := checkVersion(tables.Version()); err != nil {
		return nil, err
	}
	k, r := &kernel{space: tables.Space(later), syscall: registers.LSTAR}, &resolver{tables: tables}
	k.resolveLocks(r)
	k.resolveClock(r)
	k.resolveCPUs(r)
	k.resolveXen(r)
	k.watchdog = resolveWatchdog(r)
	if r.err != nil {
		return nil, r.err
	}
	k.irqs = resolveIRQs(tables)
	if module, err := tables.Module(from, "xen_blkfront"); err == nil {
		tables = module
	}
	k.blkfront = resolveBlkfront(tables)
	return k, nil
}

func (k *kernel) resolveLocks(r *resolver) {
	add := func(offset, size uint64, names ...string) {
		for _, name := range names {
			k.locks = append(k.locks, lock{name, r.symbol(name) + offset, size})
		}
	}
	// Whoever holds this one may have read the clock, and is about to store the result. resolveTimekeeper adds another such lock.
	add(r.field("spinlock", "rlock.raw_lock", 4), 4, "watchdog_lock")
	// Under these, the guest's variables and Xen's state disagree for a moment.
	add(r.field("spinlock", "rlock.raw_lock", 4), 4, "gnttab_list_lock")
	add(r.field("mutex", "owner", 8), 8, "irq_mapping_update_lock", "cpu_add_remove_lock")
	// The twin's xenstored would not know of a request, a transaction, half of a message, or a device that is changing its state.
	add(0, 4, "xs_state_users")
	add(r.field("rw_semaphore", "count", 8), 8, "xs_watch_rwsem")
	add(r.field("mutex", "owner", 8), 8, "xs_response_mutex", "xenwatch_mutex")
	k.watchHandler = k.locks[len(k.locks)-1]
}

func (k *kernel) resolveCPUs(r *resolver) {
	k.cpuCount, k.cpuOffsets = r.symbol("nr_cpu_ids"), r.symbol("__per_cpu_offset")
	p := &k.perCPU
	p.id, p.info, p.ownInfo, p.control = r.symbol("xen_vcpu_id"), r.symbol("xen_vcpu"), r.symbol("xen_vcpu_info"), r.symbol("cpu_control_block")
	p.runstate, p.oldRunstate = r.symbol("xen_runstate"), r.symbol("old_runstate_time")
	if hot, err := r.tables.Symbol("pcpu_hot"); err == nil { // Linux 6.12 has it, and 6.1 and 6.17 do not
		p.taskStack, p.irqStack = hot+r.field("pcpu_hot", "top_of_stack", 8), hot+r.field("pcpu_hot", "hardirq_stack_ptr", 8)
	} else {
		p.taskStack, p.irqStack = r.symbol("cpu_current_top_of_stack"), r.symbol("hardirq_stack_ptr")
	}
	if r.has("kasan_report") && r.err == nil {
		r.err = fmt.Errorf("its kernel is built with KASAN, whose stacks are larger than %d KiB", stackBytes>>10)
	}
}

func (k *kernel) resolveXen(r *resolver) {
	k.upcall, k.eventOps, k.fifoOps = r.symbol("xen_percpu_upcall"), r.symbol("evtchn_ops"), r.symbol("evtchn_ops_fifo")
	k.eventArray, k.eventPages = r.symbol("event_array"), r.symbol("event_array_pages")
	k.grantOps, k.grantV1Ops, k.grantPages = r.symbol("gnttab_interface"), r.symbol("gnttab_v1_ops"), r.symbol("nr_grant_frames")
	k.grantFrames = r.symbol("xen_auto_xlat_grant_frames") + r.field("grant_frames", "pfn", 8)

	k.watches, k.backendChanged = r.symbol("watches"), r.symbol("xenbus_frontend")+r.field("xen_bus_type", "otherend_changed", 8)
	k.watch.list, k.watch.path = r.field("xenbus_watch", "list.next", 8), r.field("xenbus_watch", "node", 8)
	k.watch.callback = r.field("xenbus_watch", "callback", 8)
	k.device.watch, k.device.name = r.offset("xenbus_device", "otherend_watch"), r.field("xenbus_device", "nodename", 8)
	k.device.backend, k.device.driverData = r.field("xenbus_device", "otherend", 8), r.field("xenbus_device", "dev.driver_data", 8)
}
