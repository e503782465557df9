// Package vm is what one host has of one VM, and what it decides about it. The node that it stands below gives it events, messages and
// configurations, and what only a node can know, through Node. It has no clock, and knows of no other VM.
//
// The comment of package engine draws the parts and the ways between them. It also tells through which files a write, a checkpoint and a failover
// go.
//
// What a guest does all the time goes through its part alone. VM.Reconcile runs when something changed that it goes by: see facts.
//
// In the sequences below, P is the primary, S the other home and W the witness. "log:" marks a committed change, and g a generation.
// docs/dev/protocol.md has the rules R1 to R14 and the facts F1 to F3.
//
// # The primary fails
//
//	P                    W                        S
//	✕                    │                        no heartbeat for 400 ms, and W agrees
//	                     │◄──Promote S, expect g3─┤ has renounced g3
//	                     ├──log: g4, S alone─────►│ activates the newest checkpoint; output passes
//	returns ◄──log: g4───┤                        │
//	destroys its guest ◄──────────resync, Attach──┤ g5: redundant
//
// At levels ha and restart, S proposes Start and boots from its disk. If P is alive and both make a proposal, the log applies the
// first, and the loser destroys its guest.
//
// # From ha to ft
//
//	P                                            S
//	├──Level ft────────── log: g4, S has only the disk
//	├──memory, writes, barriers─────────────────► as at ha: may Start, but not Promote
//	├──full checkpoint e────────────────────────► holds writes back from here on
//	│◄─────────────────────────────────────ack e──┤
//	├──Attach S, epoch e─ log: g5, ft             may Promote
//
// Output waits for S throughout: for barriers until checkpoint e is taken, and for checkpoints afterwards. Before S boots the VM, it
// applies the writes of every checkpoint that it has acknowledged. If the memory copy fails, it is retried, and S keeps its disk.
//
// # Resync without a guest
//
//	P                                            S
//	the guest has ended
//	├──Detach S────────── log: g5, P alone        only if S may lack writes
//	├──session, resync, flush───────────────────►
//	├──Attach S────────── log: g6, both in sync   at level ft: may Start, but not Promote
//
// P uses the mirror and the recovery source of a running VM (engine/vm/resync.go). Nothing writes, so both copies are equal after the
// Attach, and both drop their write intent. Every new configuration ends the work, so a Start never meets it. At level ft, P first
// obtains a new generation if an Attach for the guest may still be decided.
//
// While the VM is off, P resyncs the home that is out of sync, which may be P itself, and brings the recovery copy up to date. If no
// other host takes part within cold-start-after, P closes its copy and tries again at doubling intervals.
//
// If the guest has failed to boot three times, or for longer than cold-start-after, P resyncs S unless a planned boot kept it, and
// reports that it cannot run the VM. S then proposes Start.
//
// Going back after a failed boot needs no rule of its own: S starts from an in-sync copy (R5), and P launches only after a new Start,
// of which the log applies one (F3). A restarted daemon only counts its failures anew. The host that failed gets no planned move until
// it has run the VM or an operator has run clear, because each attempt would stop the guest. If neither host can boot the VM, they take
// turns.
//
// # Planned boots
//
// If the other home answers and has every write, Start keeps it as the secondary. That is so for a migration or a reboot below level
// ft, and for a start after a stop. S can then still start the VM if P fails while it creates the guest. Once the guest exists, P
// detaches S and resyncs it, because the copies may differ in unfinished writes.
//
// Until that Detach, the guest's output and writes wait for S (R1, R4), and the log applies either it or a Start of S (F2). It needs a
// quorum that S's departure cannot end, so the copy is kept only if P hears two other members.
//
// # Planned migration
//
// At level ft, P waits for all acknowledgements, hands over with a final checkpoint, and resumes its guest if that is not acknowledged.
// At other levels, a live migration takes the way from ha to ft without telling the log, and then hands over likewise:
//
//	P                                            S
//	├──memory, writes, barriers─────────────────► may Start
//	├──full checkpoint e, and e+1───────────────► holds writes back; may Promote from here on
//	├──final checkpoint─────────────────────────► checks its copy
//	│◄──log: g4, S alone, at the same level──────┤ Promote
//	destroys its guest ◄──────────resync, Attach──┤ g5: redundant
//
// If the attempt ends before checkpoint e, only the copy is cancelled. After that, P detaches S and resyncs it. Either way the guest
// runs on, a command is refused, and an evacuation tries again at doubling intervals. If P's disk fails after checkpoint e, S takes over
// as at level ft. If P's copy is out of sync, see stop_and_copy.go.
//
// Any other guest is shut down first, also for a fail-back, and is destroyed only when its shutdown time is over. The target then boots it,
// or P does if the target is gone. So P probes the target first, and refuses the operation if the target fails before it responds.
//
// A move leaves the target's copy as the only one in sync for a moment. So the target checks that the copy takes a durable write,
// before it answers the probe or accepts the hand-over. It rewrites one sector of each disk, in a hole if the disk is a sparse file,
// and appends to the write-intent log. If that fails or takes longer than io-timeout, the copy leaves the in-sync set, and the guest
// stays on P.
package vm
