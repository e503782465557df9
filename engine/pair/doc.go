// Package pair is the output commit protocol between the two hosts of a VM (R1, R3). What a guest says to the world
// leaves its host only after its partner acknowledged the state that said it. The package is a pure state machine:
// events go in as method calls, and effects come out in a model.Effects. Nothing here waits, reads a clock or moves
// data.
//
// One protocol serves every level. What differs is the proof that the partner must
// hold before output may go:
//
//	ft           a checkpoint of memory, CPU and devices plus the epoch's disk writes
//	ha, restart  a barrier: the partner's word that it has not taken over yet
//	             (disk writes are in the mirror already), or a lease that came with one: see lease.go
//
// The primary's side:
//
//	         Begin                    ack of the full checkpoint      attached
//	Passing ───────► Baseline ──────────────────────────► Holding ─────────► Holding
//	   ▲             output still flows,                  output waits       (committed)
//	   │             first copy on its way                for acks
//	   └──────────────────────────── Pass (the log says: exposed) ◄─────────────┘
//
// The first copy is made while the guest runs (EffectPrecopy). A full checkpoint completes it, for which the
// guest is stopped once. Time-outs count silence: what makes progress is neither given up nor sent again.
//
// Holding starts before the secondary becomes one in the log. So at the moment when
// the log allows it to take over, nothing has left that it does not hold.
//
// A pair with barriers changes to checkpoints without leaving Holding: see Primary.Upgrade.
//
// The secondary's side:
//
//	Empty ── full checkpoint sealed ──► Ready(e) ── next sealed ──► Ready(e+1) …
//	  ▲                                    │
//	  └── Reset (new session, restart) ◄───┴── Renounce ──► Renounced(e): acks nothing,
//	                                                        e is what a promotion activates
//
// At most one barrier is unacknowledged at any time, because the kernel's plug remembers only one mark. One that waits when a
// session ends is used again in the next. The same limit holds for checkpoints, unless epochs overlap.
//
// A reply starts its barrier at once, unless the guest also runs a bulk transfer. Barriers are then spaced by their measured cost, at
// most 50 ms apart, which affects only speed.
//
// # An epoch at level ft
//
// P is the primary, and S the secondary.
//
//	clients    guest, plug         P                          S
//	   ├─request─►│ ──write──────► local disk ──write 7─────► holds it back
//	   │          │ ◄─complete──── │
//	   │          │ reply waits    │
//	   │          │ ◄─suspend, copy, resume
//	   │          │                ├──checkpoint e, ≤ 7─────► seals it
//	   │          │                │◄──────────────────ack e──┤
//	   │◄──reply──┤ ◄─release e────┤                          applies it
//
// The schedule (schedule.go) affects latency and cost, never safety. The guest always runs for the setting epoch or half of its last
// pause, whichever is longer. After that, an epoch ends:
//
//   - at once if output waits. With a latency target, it ends when the oldest output has waited for the target less the expected time
//     of the checkpoint, but no later than without output.
//   - at once if the changed pages come near the checkpoint limit, or the VM moves.
//   - after 40 ms or the cost of a checkpoint, and within epoch-max, if only bare TCP ACKs wait.
//   - after epoch-max if no output waits, or earlier if 4,096 pages would change at the last epoch's rate.
//   - after epoch-idle, or earlier if 1,024 pages would change, if two whole epochs had no output and no disk write and the VM has no
//     recovery copy. Any activity brings epoch-max back, also for the running epoch.
//
// The runner measures what an epoch costs the guest (Primary.SetCost). In the last two cases the epoch lasts at least 16 times that cost,
// up to Timing.EpochStretch, or up to epoch-max if the VM has a recovery copy, has written more than 64 MiB in the epoch, or had output
// in the one before.
//
// # Overlapping epochs
//
//	guest, plug         P                            S
//	   │ mark e ◄───────┤──checkpoint e, ≤ 7───────► seals e
//	   │ mark e+1 ◄─────┤──checkpoint e+1, ≤ 9─────► keeps it
//	   │ ◄─release e────┤◄────────────────────ack e──┤ applies e, seals e+1
//	   │ ◄─release e+1──┤◄──────────────────ack e+1──┤ applies e+1
//
// P may capture the next epoch while the last checkpoint travels, so that two are unacknowledged. It does so only while output waits or
// the changed pages are near the limit, and never with a full checkpoint or the final one of a migration. Timing.Overlap
// must be set, and the runner must have reported a plug with two marks and memory for a second checkpoint: see
// Primary.AllowOverlap.
//
// The second capture is timed so that its pause ends when the first acknowledgement is expected, because an earlier checkpoint would
// only wait for the link. The guest first runs for at least as long as its last pause. The rules still hold:
//
//   - R1: each checkpoint has its own mark, and a release removes only the oldest. S seals in order, so the acknowledgement of e+1 also
//     covers e.
//   - R3: S seals e+1 only after it has acknowledged e. After renouncing it acknowledges neither.
//   - R6: S may hold the writes of three epochs. They are numbered, each checkpoint names its last one, and S applies none beyond it.
//
// If e+1 arrives without e, S ignores it, and P repeats both. Progress of either checkpoint restarts ack-timeout.
package pair
