// Package guest runs the VMs of one host: it performs the engine's effects on domains, and reports what becomes of them.
//
// A Host has one VM for each VM of which anything is on this host. A VM has at most one domain, in one of these states:
//
//	         primary overdue                EffectStart
//	  ┌──────────────────────► precreated ──────────────┐
//	  │                                                 ▼
//	none ───────── EffectStart ───────────────────► launching ──► running ──► ending ──► none
//	  │                                                 ▲            ▲      EffectDestroy, or the guest has ended
//	  │  a stream is admitted            EffectActivate │            │
//	  ├──────────────────────► twin ────────────────────┘            │
//	  └───────────── taken in, or found when the daemon starts ──────┘
//
// At levels restart and ha, the secondary precreates the paused domain as soon as the primary has missed three heartbeats, and runs it
// only when the pool has decided. A VM without a mirrored disk or with a bootloader, and any VM on a host that is short of memory, gets
// its domain after the decision.
//
// A host with a VM's recovery copy has none of these, but may run a recovery test: the guest boots under its own name, without NICs, on
// a copy-before-write snapshot.
//
// All of that belongs to the node's loop. Each VM has a worker that creates, captures, resumes and destroys its domains in order, and
// posts the results. Packages volume, checkpoint and guestnet do the work on disks, memory and network.
//
// Domains outlive the daemon; the hypervisor remembers which are the pool's. An error about one VM never ends the daemon:
//
//	the twin takes no copy or checkpoint   it is destroyed and the engine forgets its checkpoint (R3); the guest is copied again
//	a checkpoint does not fit              the twin stays; the primary is told to go on alone, and resyncs it
//	the twin does not resume               it is destroyed after resumePatience, and the VM boots from its disk
//	a plug fails, or the mirror is missed  output is held until the pool has confirmed the guest, without its other copy (R1, R2)
//	that does not help                     the guest is destroyed, and the pool fails it over or boots it
package guest
