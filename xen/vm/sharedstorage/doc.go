// Package sharedstorage is this host's side of VMs on shared storage. It drives the watchdog for the engine's lease, probes the disks, and
// finds out when a destroyed guest can no longer write. It decides nothing about where a VM runs, and is in the I/O path only of
// emulated disks. Package lease has the protocol and its proof.
//
//	engine ─► EffectWatchdogNext, Keep, Off ─► Host ─► watchdog ─► hypervisor.Watchdog
//	       ─► EffectOpen, EffectDisk ────────► Disks ─► a probe ─► hypervisor.SharedStorage
//	       ─► EffectDestroy ─► package guest ─► Disks.Fence ─► EventDestroyed
//
// The node's loop owns all state, and methods are for the loop unless their comment says otherwise. The watchdog is the one part of the
// hypervisor that the loop calls itself: a timer must run before its renewal is proposed, and those calls wait for nothing.
//
// The wiring calls New and Host.Recover before it starts the node, runs Host.Run in a goroutine, and calls Host.Close when the loop has ended.
//
// # The watchdog
//
// The watchdog is SCHEDOP_watchdog for dom0. Xen has two timers per domain, counts whole seconds, and does not record who allocated a
// timer. When one expires, Xen starts its crash kernel if one is loaded, and otherwise restarts the machine.
//
//   - Both homes hold both timers. One that is not needed is set to 34 years, because stopping it would free it for xenwatchdogd or
//     xen_wdt.
//   - A record says which timer is the older one. A new daemon restarts only the other, so a crash loop does not extend the lease.
//   - The lease's timeout and margin are constants, because both homes must agree on them. A member whose failure detection can take
//     more than 0.4 of the timeout is refused: a lease has at least 0.75 of it left, for detection, election and renewal.
//   - A daemon that is stopped leaves the timers running, unless no guest can write.
//
// # Taking in a running guest
//
// The other home can claim the VM as soon as Create is committed, even if this host never learns of that. So it starts a timer before
// it proposes Create, and stops it if the pool refuses. If the daemon dies in between, the next one first commits an entry of its own.
// The old proposal cannot follow that, so the pool's state then shows whether the timer may be stopped. If the other home claims the VM
// before a round has begun, the timer is stopped once no guest can write.
//
// # Fencing and probes
//
// An instance is gone only when none of its writes can arrive. "xl destroy" returns earlier, but blkback and QEMU keep the domain's
// memory mapped until their requests have ended. The daemon therefore records each domain before it runs, waits until Xen no longer
// lists it, and then writes back and drops dom0's page cache of the disks.
//
// QEMU cannot use O_DIRECT on a guest's memory, so the daemon serves emulated disks to it over NBD. Fence first waits for those requests.
// A daemon that dies keeps its lock until its last thread has left the kernel, so none of its writes can follow the next daemon's start.
//
// EffectOpen is answered by checking the watchdog and each disk's identity, and by reading with O_DIRECT. While the guest runs, such a
// read is presented to the engine as a request of the guest. A disk's identity includes the storage below it, which the host that runs
// the guest keeps up to date in the definition.
package sharedstorage
