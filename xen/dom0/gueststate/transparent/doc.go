// Package transparent lets a Linux guest resume in a twin although it never suspended itself.
//
// A guest that suspends itself rebuilds everything that it shares with the hypervisor and its backends when it resumes. One that was only
// paused expects all of that to be as it was. So the primary describes it with each checkpoint, and the twin rebuilds it at a failover:
//
//	primary: Source.Inspect                               twin: Target.Restore
//	  no vCPU holds this host's time (safepoint.go)         shared info and grant table (target.go)
//	  rings and event queues are consistent      ══════►    hypercalls that only a guest may make (stub.go, bind.go)
//	  the setup is as described (describe.go)               frontends, backends and watches (devices.go, watches.go)
//	                                                        the clock moves to this host's time (clock.go)
//
// Every address in the guest comes from its kernel's own tables (kernel.go), and is physical by the time it is sent. The twin knows
// nothing about kernels. Nothing is ever written into a running guest, and all that is read from one is untrusted.
//
// The package neither stops nor resumes a guest: that is for packages capture and twin. A twin never runs before a failover, so any
// checkpoint can be of either method, and falling back to a cooperative one costs no protection.
//
// # Supported kernels
//
// The kernel's tables say where a variable is, but not whether a later kernel has another one that holds the host's time. So only Linux
// 6.1 to 6.12 and 6.17 to 7.3 are accepted. The sources that were read are those of 6.1, 6.12, and each version from 6.17 on. Each
// checkpoint compares the system call entry point again, which reveals another kernel.
//
// To add a version to checkVersion, compare its source with the newest accepted one:
//
//   - Look for new callers of xen_clocksource_read and pvclock_clocksource_read, and for new copies of cycle_last. The auxiliary clocks
//     have such copies, so a guest that enables one is refused.
//   - A task that can be preempted must not hold a reading of the host's clock, except under a sequence count. Only the stacks of
//     running tasks are inspected.
//   - A spurious timer interrupt must make the kernel set its timer again.
//   - The driver xen_wdt must keep its timer's number and timeout in the variable wdt.
//   - Look for changes to what xen_suspend and the frontends' resume functions rebuild, and to the formats of kallsyms and BTF.
//
// Then run TestTransparentCheckpoints of package lab with that kernel.
//
// # Taking a checkpoint
//
// A guest is paused. An HVM guest that has used its emulated devices is suspended from outside instead, because a pause does not wait
// for emulated I/O. The guest runs on for a moment unless all of these hold:
//
//   - No vCPU is in the clock's code, or was interrupted there. It would carry the old host's time in a register.
//   - The timekeeping, clocksource watchdog, grant, IRQ and CPU hotplug locks are free. Their holders have read the clock, or are
//     between a hypercall and noting its result.
//   - The driver xen_wdt is not starting or stopping its timer.
//   - No xenstore request, transaction or watch handler is under way. The twin's xenstored would not know it.
//
// The pause continues for up to 20 ms until the transmit rings are empty and no receive ring has half a batch, because responses
// overwrite the slots of requests. The event queues must also not change while they are copied, because Xen may be linking an event.
// After 100 attempts and one second, that checkpoint is cooperative, and so are those of the next 10 s.
//
// Disk requests stay in flight. A response may overwrite the slot of another request, so the ring alone does not tell which are open.
// The checkpoint's copy of the ring is rewritten from blkfront's shadow array, and accepted only if the count matches. The twin's
// backend then performs those requests again. If the driver has no BTF, the checkpoint waits for the ring to drain.
//
// Pages without a mark in the dirty log are added to each checkpoint: rings, event queues and vcpu_info. So are the pages of each disk
// read whose response the guest has yet to consume (reads.go), or without blkfront's BTF all that a backend has mapped for writing. Rings
// are copied before the log is read, so the checkpoint has the data of each response that it has.
//
// # Failover
//
//  1. dom0 maps the shared info page and the grant table where the guest had them, and restores the grants as unused.
//  2. Some hypercalls are accepted only from the guest itself. A stub of eleven instructions runs on vCPU 0, in six borrowed pages. It
//     registers vcpu_info, runstate areas, upcall vectors and FIFO pages, maps an HVM guest's interrupt lines, binds each port under
//     its old number, and allocates the guest's watchdog timer, which never fires unless the guest pings it (watchdog.go).
//  3. Xen keeps the tail of each event queue to itself. The stub raises those events again, and the queues are then restored as they
//     were, because a vCPU may be halfway through one.
//  4. Each timer and each port of a backend or emulated device is raised, since the old host may have owed an event. Linux ignores a
//     spurious one.
//  5. The frontends' xenstore nodes are written, and the backends connect to the old rings. They can since Linux 5.6.
//  6. The guest's watches are registered through its own xenstore ring.
//  7. The clock is moved, the borrowed pages are restored, and the HVM context is loaded.
//
// Xen accepts most of these calls only once. If a step fails, the twin is void, the VM boots from its disk, and that host declines the
// method for the VM. The secondary therefore checks each new description when it arrives: ports, devices, and the number of queues and
// ring pages that its backends allow.
//
// # What is written into the twin's kernel
//
// Xen's clock counts from the host's boot and has no offset per domain. A guest's timers are set in that time too, so no trick with the
// TSC can hide the difference.
//
//   - xen_sched_clock_offset, and the eight copies of cycle_last if the clocksource is xen, move by the difference between the hosts'
//     clocks. Both clocks are computed from vcpu_info and the TSC in the HVM context, as the guest would read them.
//   - last_value becomes 0, as after a real resume.
//   - The sequence counts of tk_core, tk_fast_mono and tk_fast_raw grow by 2, so that an interrupted reader starts again.
//   - watchdog_reset_pending grows by 1, so that the TSC is not marked unstable.
//   - old_runstate_time and xen_runstate are adjusted so that steal time continues.
//   - Each frontend's path of its backend, and that of its watch, become holdfast/vif/0 and so on.
//
// The guest sees the time since its checkpoint arrived as a pause, of at most 10 s. A longer one would trigger its lockup detectors.
//
// A backend's path contains the domain's number. The twin has another one, which may not fit into the guest's buffer. The daemon
// therefore keeps a copy of those of each backend's nodes that a connected frontend reads, below /local/domain/N/holdfast. Through it
// the guest learns that a disk has grown or a device is closing. A later cooperative resume makes the guest read the real path again.
//
// # Format
//
// state.Machine.Transparent is never stored. Its numbers are little-endian, and its parts have these sizes:
//
//	4        the version, 1; a secondary declines any other
//	4, 4     the console's input and output index
//	4, n     length and JSON of the setup: frames, vCPUs, ports, devices, watches, clock words and watchdog
//	the rest the grant table
package transparent
