// Package runner has the rules that every runner of the engine must follow: the simulator, and the daemon on real hosts.
// Both use these types, so campaigns execute the code that protects real guests.
//
// The types only decide and remember. They have no goroutine, clock, lock or I/O, each value has one owner, and guest data
// is a type parameter that they never look into.
//
//	Queue        which effects may be performed now, and when records are synced
//	Identity     which machine is a member, and which one is its clone
//	Requests     splitting a guest's disk requests into pieces, and replaying those that are not complete
//	EpochGate    on the primary: a write made after a checkpoint never counts towards it (R6)
//	EpochGaps    on the secondary: an epoch that lacks a write is never sealed (R6)
//	Standby      whether a host takes a stream of guest memory at all
//	Checkpoints  which stream may write to the twin (R3), and which checkpoints are complete (R1)
//	Payloads     the data of messages and disk operations, kept until an effect names it
//	Tickets      on the primary: which barriers the secondary's kernel may answer, each with a secret of its own (R2)
//	CopyState    whether a disk copy is made, opened, kept, set aside or erased (R11)
//
// A write and a checkpoint of a guest at level ft pass them in this order:
//
//	            primary                            secondary
//	write ────► EpochGate ─► Requests ─► engine ─► Payloads ─► engine ─► hold, or EpochGaps ─┐
//	                                                                                         ├─► seal ─► acknowledge
//	checkpoint ─► stream ────────────────────────► Standby ─► Checkpoints ─► engine ─────────┘
//
// # The life cycle of a copy
//
// Before a runner opens or removes a copy, it gathers CopyFacts from its disks. They give the state, and the state and the
// pool's request give the next action. No state is remembered, so an action that a crash has interrupted is chosen again.
//
//	OfOtherVM, Foreign ── set aside ──► Absent ◄────────── use files ─────────── HandedBack
//	                                     │  ▲                                        ▲
//	                       begin, create │  │ erase, on proof                        │ erase, on proof
//	                                     ▼  │                                        │
//	Ahead, Unconfirmed ── catch up ───► Present ── the pool moves the copy away ──► Left
//	                                     ▲  │                                        │ keep, without proof
//	                                     │  │ while it is closed                     ▼
//	                                     │  ├──► Changed, Inherited ──┐            Reused, if its devices get other data
//	                                     │  └──► Unrecognized ────────┤              │
//	                                     └──── accept, open, claim ───┴──────────────┴──► set aside
//
// An open copy is overwritten only with a permit of mirror.Gate, and the daemon holds back requests to open that of a
// stopped VM until it has checked for writes from dom0.
//
// # The order of effects
//
// A runner has one Queue for each incarnation of its Node:
//
//	       events                  effects
//	world ────────► node.Step ────────────► Queue ── Next ──► world   what may be performed now
//	  ▲                                     │   ▲
//	  │                                Sync │   │ Synced
//	  │                                     ▼   │
//	  └── EventPersisted ◄──────────── the store of records           what relies on them waits in the queue
//
// The loop of a daemon whose syncs run beside it, with the store as an append-only file:
//
//	for ev := range events {
//		if ev.Kind == model.EventPersisted { // the sync has ended
//			ev.ID = queue.Synced()
//		}
//		queue.Add(node.Step(now(), &ev))
//		for e := queue.Next(); e != nil; e = queue.Next() {
//			perform(e) // an EffectPersist: append, without a sync
//		}
//		if queue.Sync() {
//			go func() { store.Sync(); events <- model.Event{Kind: model.EventPersisted} }()
//		}
//	}
//
// Only these rules order effects, so a slow system disk delays what relies on it and nothing else:
//
//   - An effect waits until the record that it relies on (After) is durable.
//   - The effects of one VM stay in order: those behind a waiting one wait too.
//   - Of the effects that may be performed, the oldest comes first.
//
// Records are committed in groups: all that are appended during a sync share the next one. No sync begins while nothing
// waits, so a record on which nothing relies costs none.
//
// A failed sync ends the incarnation, because the content of the disk is unknown even if a second attempt succeeds. The next
// incarnation reads what is there.
package runner
