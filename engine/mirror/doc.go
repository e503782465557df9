// Package mirror keeps the two copies of a VM's disk equal. It has the write path, the in-sync set's data side, write
// intent and resync (R4–R7). It is a pair of pure state machines, small enough to sit on a real data path. Requests and
// completions go in as method calls, and effects come out in a model.Effects. Only descriptors pass through, never
// data.
//
// Primary runs where the VM runs. It serves the guest from the copies in the in-sync
// set and brings the other one up to date:
//
//	guest ── Request ──► Primary ── EffectDisk ──► local copy
//	                        │  ▲
//	              MsgWrite, │  │ MsgMirrorAck,
//	              MsgCopy … │  │ MsgCopied …
//	                        ▼  │
//	                     Replica ── EffectDiskCopy ──► the other host's copy
//
// A copy that is not in the in-sync set goes through
//
//	Absent ─ Open ─► Opening ─ intent united ─► Copying ─ nothing left ─► Joined ─ log: attached ─► InSync
//	   ▲                                                                                              │
//	   └───────────────────────────────── failure; log: detached ◄────────────────────────────────────┘
//
// Copying: the primary copies the extents that differ, or the blocks of them that the other copy has missed. A guest's write to an extent that is just being
// copied waits. A write to an extent that is done goes to both copies. The marks of extents that are done are forgotten
// from time to time, so that an interrupted resync continues.
//
// Joined: the guest is told of a write only when both copies have it. So the copy holds everything acknowledged at the
// moment when the log says so.
//
// Write intent (R7): before a write, its extent is recorded durably on each copy that
// it goes to. Copies in sync do so at the same time. The mark is forgotten only after both copies hold the extent durably.
// After any loss of contact the union of both sides' marks is what has to be copied. A write to an extent that has no mark yet is
// slower, so the marks of recent writes are kept for a while.
//
// Copies in sync are compared in the background, because nobody may read what changed on one of them; see comparison.
//
// In a VM of level ft the writes carry their epoch. The replica holds them back until the epoch's checkpoint is sealed
// (R6). The guest need not wait for the other copy, because its output does (R1), but it may be only so far ahead (hold_window.go).
//
// A copy fails when an operation waits for it and its disks complete nothing. One that is only slow slows the guest (slow.go).
//
// # Refinements of R7
//
// A resync of the replica and the comparison pass over holes many extents at a time (runs.go).
//
// A sequential writer has both logs mark up to 64 extents ahead, which are then treated as written (ahead.go). A guest that keeps
// flushing after the same number of writes has the replica's flush sent right behind the last of them (flush_ahead.go).
//
// The primary notes in memory the blocks of each write that the replica has not acknowledged. An extent that the replica has not marked
// lacks only those, so only they are copied. An extent is copied whole if the replica has marked it, if the primary's mark predates its
// tracking, or if the primary is the target (missed.go).
//
// The primary removes lingering marks from both logs before a host's shutdown, an upgrade's restart, a migration or a change of level,
// and after a guest's clean end. The wait for that is bounded: a late trim only makes the resync longer (trim.go).
//
// Background work has 16 MiB in flight per peer: 12 for resyncs and repairs, and 4 for snapshots and ISO images. A lone resync may always
// have two extents in flight, which exceeds its share from 4 TiB of disks (window.go). The daemon gives resyncs, snapshots and ISO images
// their own connections, so guests' writes do not queue behind them.
//
// A long resync flushes both copies from time to time, and removes the marks of the extents that it had copied before. A later write to
// one of them is marked again, so the next session copies only what still differs. The target stays partial (R11) until the end
// (progress.go).
//
// The logs then describe this pair of copies and no other. That is enough within one control log, because a copy that is new, replaced,
// rolled back, changed from dom0 or made from a recovery copy has every extent marked. An override can bring an earlier source back.
// Marks are therefore removed only if both hosts keep records, and the target's history is empty or was last shared with this source: the
// resync from any other source is then full.
package mirror
