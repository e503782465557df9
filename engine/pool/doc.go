// Package pool is what the members of a pool agree on. It is the state machine behind the control log. The members
// agree on who they are, on the configuration of every VM, and on the faults counted against components. They also
// agree on the overrides of operators, and on which commands of each member are decided.
//
//	proposer ── Command ──► control log ── committed, in order ──► State.Apply
//
// State changes in one way only: Apply, with a change and its place in the log. Apply is a pure function of both, so
// every member holds the same state at the same place. A member that comes back rebuilds it from a snapshot and the
// commands after it.
//
// # The life of a VM's configuration
//
//	            Attach (the secondary)
//	          ┌──────────────────────────────────┐
//	          │                                  ▼     Detach (own disk, ha)
//	Create ─► exposed ◄──────────────────── protected ─────────────────────► served by
//	          ▲     Detach (the secondary),      ▲      Attach (own disk)    the other disk
//	          │     Promote (ft), Start          └──────────────────────────────┤
//	          └──────────────────────────── Start ──────────────────────────────┘
//
// Start is possible in each of them. It leads to exposed, on the node that starts. Bump leads back to where it came
// from.
//
// Level leads to exposed, except between restart and ha, and from either to ft with KeepCopy. That one stays protected as at
// ha (Config.DiskOnly), until an Attach says that the secondary has the memory too.
//
// Rehome puts another host in the place of a home that is not in sync. The configuration is exposed before and after.
// The copy that a home holds belongs to the generation in which it became a home (Config.HomeSince). What a dropped
// home held is void for ever, also if it becomes a home again.
//
// Every arrow raises the VM's generation by exactly one, and names the generation it starts from (Change.Expect).
// Several proposals may start from one generation. The log orders one of them first, and that one wins. The others are
// refused as stale, with no effect. This compare-and-swap is rule R2: the generation is the fencing token.
//
// Two functions decide what is legal: Check for VMs, and CheckMembers for the members. A proposer can ask them
// beforehand through State.Check. Config.Validate lists what Check guards.
//
// # Members
//
//	              Join                 Leave                  home of no VM
//	stranger ───────────────► host ───────────────► leaving ─────────────────► stranger
//	                            ▲        Join          │
//	                            └──────────────────────┘
//
// A host that is leaving keeps its copies until the VMs have others, and gets no new ones. The control log's own
// changes of configuration decide which members vote. FirstVoters says with whom they begin.
//
// # Policies
//
// KindPolicy states something about a host, a VM or a group of VMs. The state keeps the statements. Package policy
// decides what follows from them, and Check asks it about new homes and raised levels.
//
// # Names and devices
//
// A VM's documents reserve its name and its devices, and the runner's Schema finds them there. Apply refuses an Exclusive change
// that would give one of them to a second VM. Changes without that flag are applied as earlier releases apply them, so an old log
// replays to the same state, and State.Duplicates lists what it has twice.
//
// # Numbered commands
//
// An operator's command about the pool or its components names no generation. A member proposes it until it is
// decided. Each command has a number of its member instead, and the log decides each number once (Kind.Numbered).
//
// # Shared storage
//
// A VM of level restart may have a disk that both homes reach. Such a VM has its own transitions, drawn at onShared,
// and none of those above that are about copies. A pool has it in the second version of the format only.
//
// The package knows nothing of time, messages or disks.
package pool
