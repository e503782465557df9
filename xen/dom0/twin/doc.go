// Package twin keeps the second copy of a running guest. It is a paused domain that the toolstack made from the guest's
// own configuration, with all its devices. Every checkpoint is written into its memory. A failover gives it the state
// of the processors and of the device model, and lets it run. Only a guest that did not suspend itself needs more: see package transparent.
//
// # Replicated state
//
// The twin receives the same state that Xen's live migration transfers: every populated frame, the memory map (package physmap), the
// HVM context with vCPUs, timers and interrupt controllers, the platform state (package platform), and QEMU's state (package
// devicemodel). The CPU policy is set with the first checkpoint. Xen drops the features that this host lacks without an
// error, so the caller must ask MissingFeatures before it lets the twin run.
//
// The xenstore, console and device model rings are not copied. The twin's host is already reading them, and would act on the guest's
// requests.
//
// The QEMU of an HVM twin starts with "-incoming defer" and waits for its state. The memory of emulated devices comes with the first
// copy. If a guest's QEMU dies, the daemon destroys the domain, and the pool boots the VM.
//
// # Mapping cache
//
// Both hosts keep the pages of checkpoints mapped (hypercall.Kept), but not those of the first copy. The cache has three limits:
//
//   - 2 GiB per domain. On a PVH dom0, where a mapping can cost RAM, it is 256 MiB of a guest and 32 MiB of a twin. Beyond that, or
//     beyond 65,536 widely scattered pages, the mapping with the lowest share of reused pages is evicted.
//   - 1,024 mappings per domain, and an equal share of 32,768 per daemon. Beyond that, the smallest are merged.
//   - One minute for each mapping. Then its reused pages are mapped again, and the rest are dropped.
//
// The primary does this work after the guest has resumed, and empties the cache 30 s after the last checkpoint. A mapping keeps a page
// allocated, so the cache is also emptied when the domain's page count, balloon target or memory map changes, and before frames are
// removed from a twin.
package twin
