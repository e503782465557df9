// Package dr keeps a copy of a VM's disk at another place, at any distance. The copy is behind the VM by a measured
// time, but consistent at every moment. The package is a pair of pure state machines in the style of the mirror. Method
// calls go in, effects come out in a model.Effects, and data never passes through.
//
//	guest ── writes, completed ──► Source ══ entries 1, 2, 3 … point 7 = "up to 3" ══► Target ──► journal ──► copy
//	                                  ▲                                                  │
//	                                  └──────── received up to 5; point 7 is durable ────┘
//
// # What a point is
//
// A point is the disk as it was at one moment: a prefix of the guest's completed writes, in the order of their
// completion. A guest asks for a write that depends on another one after that one was completed. The mirror completes
// writes to the same sectors in their order. So every prefix is a disk that a loss of power could have left.
//
// Only what the pool cannot go back behind may be in a point (the same question as R1). At level ft, while there is a
// secondary, that is every write completed before the capture of an acknowledged checkpoint. Else it is every completed
// write, since each in-sync copy has it (R4).
//
// # The source
//
//	          Open                ShipState                nothing lacks, point durable
//	Closed ─────────► Opening ──────────────► Copying ───────────────────────────────► Shipping
//	  ▲                  │                       ▲      journal overflows, a write failed  │
//	  │                  │                       └─────────────────────────────────────────┤
//	  └──────────────────┴──────────────────── target began a new life, or failed ◄────────┘
//
// Shipping: each completed write is an entry of the stream. The source keeps it in memory until the target has it.
//
// Copying: extents that the copy lacks are entries too. The source reads them from the local copy one after the other.
// It does not ship a write to an extent that still lacks, because it will ship the extent.
//
// An extent's place in the stream is fixed when the reading begins. Whatever completes later comes later and wins. The
// reading may have seen writes too early that were under way. They must be completed (and committed) before the next
// point: the floor.
//
// Memory is bounded by Config.Journal. When that is full, what was not sent yet is given up and its
// extents count as lacking. The target's copy stays at its point all the time.
//
// # The target
//
//	       Open            point whole             durable                 on the copy
//	Closed ─────► Idle ─────────────────► Sealing ──────────► Applying ───────────────► Idle
//
// Entries go to a journal, in the order of the stream. A point is sealed once the journal has all of
// it: that is the one moment at which the copy moves. What a crash finds sealed is applied again; what is not sealed
// is dropped. So the recovered copy is always a point, and points only move forward.
//
// # Invariants
//
//	D1  The recovered copy is a point, never a mixture (R6).
//	D2  A point that was acknowledged is never lost, and no later one is older (R3).
//	D3  An extent in which the copy may differ from the VM's disk is lacking, or in an entry after the
//	    newest durable point, or under way at the source; and, for the next source, in the write intent or
//	    the change record of each copy that may become the truth (R7).
//	D4  No entry is dropped at the source before the target has received it, unless its extents count as lacking.
//	D5  The guest never waits for any of this.
//
// # The change record
//
// Each home of the VM keeps a change record beside its write intent. It names the extents that changed since the
// recovery copy was last known to have them. An extent goes from the intent into the record when the mirror forgets it,
// so the data path pays nothing for it. It leaves the record when a durable point has it.
//
// A source that begins takes intent and record together: every extent that the copy may lack. It begins with a
// promotion, a boot, or a new life of the daemon.
//
// A new home has no record. Its resync writes every extent, which puts them all there, so D3 holds before it can become the truth.
//
// Both speak of one history. After an operator's override the copy may have points of another one, which was discarded. The
// generation that is durable with the newest point tells its era; a source of another era replaces the copy as a whole.
//
// # Age
//
// The age of a point is the time since the oldest completed write that the copy lacks, and so measures the work that losing both homes
// would cost. Only the primary can measure it. Its figure is only a lower bound before its first point, and while the other home may
// have taken over.
//
// A VM that is off gets its last point without a guest. If both homes are in sync and the primary has write intent, it first resyncs
// the other home. The point could otherwise contain an unfinished write that the other home's change record does not cover.
//
// # Distance
//
// The host of the copy, C, counts as far from the VM's homes unless both are stated to be on one site. The pool never chooses two such
// hosts as the homes of any VM, nor a new home on the stated site of the VM's recovery copy. An operator can still name them, or
// require different sites.
//
// A host that holds only recovery copies still votes, so that the pool survives the loss of one home. It campaigns late, and the other
// voters replace it as leader if they are a majority without it. Decisions therefore take no trip to C while both homes are up. In a
// pool of three, a failover needs C's vote: one round trip, and two more if the lost host was the leader.
//
// A recovery copy can be added and removed at any time. If the VM is exposed, the command waits up to 2 s for it to be protected, and
// then goes ahead. Adding it again on C changes only the RPO.
//
// # Starting from the copy
//
// Only an operator can start a VM from its recovery copy, and the log records that permanently. C refuses while it can reach the
// primary. Otherwise only the operator can know whether the primary is down: if it still runs, everything that it acknowledges from
// then on is lost.
//
// The VM then runs on C alone. Its earlier homes are its former homes, and the one that was the primary keeps the recovery copy.
//
//   - If the former primary is gone, the recovery copy moves to the other former home after rehome-after. If both are gone, adding a
//     recovery copy on a new host makes that a former home.
//   - If the other former home is gone, a failback works, and that home is replaced afterwards.
//   - If C is lost before the first point, a forced start on a former home starts its earlier copy. The same holds for C after a
//     failback.
//   - Replacing a home from C gives the VM a second copy meanwhile, and a host on C's stated site gets one after rehome-after. A
//     failback detaches that copy before it stops the guest, and then gives it up.
//   - Removing the recovery copy forgets the former homes, so that the VM stays. It must have its second copy first.
//
// A failback stops the guest only when no more is waiting than the stream has lately carried in a second. If the final point is not
// confirmed within twice cold-start-after, the VM boots on C again.
//
// # Older log entries
//
// Before format 8, a VM with a recovery copy kept its homes. Every member still applies those rules to commands of an older format, so
// all members reach the same state. A command that needs the present rules is marked Relaxed, which makes it one of format 8.
package dr
