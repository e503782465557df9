// Package sharedstorage is this host's side of VMs on shared storage. It drives the watchdog for the engine's lease, probes the disks, and
// finds out when a destroyed guest can no longer write. It decides nothing about where a VM runs, and is not in the path of a guest's
// I/O. docs/dev/shared-storage.md has the protocol and its proof.
//
//	engine ─► EffectWatchdogNext, Keep, Off ─► Host ─► watchdog ─► hypervisor.Watchdog
//	       ─► EffectOpen, EffectDisk ────────► Disks ─► a probe ─► hypervisor.SharedStorage
//	       ─► EffectDestroy ─► package guest ─► Disks.Fence ─► EventDestroyed
//
// The node's loop owns all state, and methods are for the loop unless their comment says otherwise. The watchdog is the one part of the
// hypervisor that the loop calls itself: a timer must run before its renewal is proposed, and those calls wait for nothing.
//
// The wiring calls New and Host.Recover before it starts the node, runs Host.Run in a goroutine, and calls Host.Close when the loop has ended.
package sharedstorage
