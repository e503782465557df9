// Package engine is the deterministic core of Holdfast: one Node for every host and
// witness of a pool. A Node decides; it never acts. Its whole contract is
//
//	effects := node.Step(now, event)
//
// One call takes one event and returns what has to be done, as data. The runner
// around it — the simulator's or the daemon's — performs the effects and reports
// what happened as further events. The engine has no goroutine, clock, randomness, file or
// socket, so the same events give the same effects, always.
//
// What a runner must do:
//
//   - Deliver EventStart first, then EventInstance for each VM that the hypervisor
//     still runs, then everything else, one at a time, with a clock that never goes back.
//   - Perform effects in the order that package runner gives them: one that relies on a record waits until it is durable, and
//     what follows of the same VM with it. Nothing else waits for the system disk. Between any two effects the runner may crash: a
//     new Node made from the records that got durable, and the events of the new life, recover everything.
//   - Count what each disk copy calls durable, on the copy and elsewhere, and say with
//     FlagLost when a copy turns out to have lost some of it.
//   - Deliver EventWake at the instant of the last EffectWake. A late one costs time,
//     never safety; an early one is asked for again.
//   - Hand over each operator's command with a number (EventOperator), and tell its giver what the notices with that number say.
//   - For VMs on shared storage, drive two timers of the host's hardware watchdog (lease.Timers), which go on
//     when the daemon dies. This is the one duty on which safety in time depends; a runner that has no watchdog must
//     not be given such VMs.
//   - Messages may be lost, repeated, delayed and overtake each other; a message
//     that was changed on the way must not be delivered.
//
// How the pieces fit:
//
//	          ┌───────────────────────── Node ─────────────────────────┐
//	Event ──► │ peers: who is heard on which link                      │
//	          │ control: the pool's log (raft) ──► pool: the state     │ ──► []Effect
//	          │ vm.VM, one for each VM that has something here         │
//	          └────────────────────────────────────────────────────────┘
//
// Each VM has one configuration in the pool's log, numbered by its generation. A host compares it with what it really
// has: an instance, a checkpoint, an open disk, a partner that answers. Then it does the next step that brings both
// together. It starts the VM, replicates it, proposes a new generation, or destroys what the pool went on without.
//
// What a host has of a VM is in parts, in package vm. Each changes its own fields, and the arrows are the only ways between them:
//
//	VM                                      compares and decides
//	├──► instance                           the guest here: to be launched, running, hanging, off
//	├──► idle                               resyncs while there is no guest
//	├──► disk                               this host's copy of the disk, and its end of the mirror
//	├──► pairing ──► disk, partner          the session of both homes: checkpoints, barriers, output commit
//	├──► partner                            the other home: what it said, and what it is worth
//	├──► route ──► partner                  the way of the guest's network traffic
//	├──► shipping ──► disk, pairing         what the guest writes, on its way to the recovery copy
//	├──► recovery ──► disk, pendingMove     the recovery copy, if this host has it
//	├──► storage                            shared storage, where there is no copy
//	├──► move                               a planned move: live, or with a shutdown
//	├──► probe                              whether the target of a planned move answers
//	├──► inquiry                            the records of the other copies, before a daemon first uses its own
//	├──► proposal                           the next generation, which the log is asked for
//	└──► pendingMove ──► partner            an operator's command that takes several steps
//
// # Three ways through the engine
//
// A way passes through a file in two cases. A function in the file runs while something of the VM changes: a part here,
// its configuration in the pool, or the silence of its other home. Or it runs while the runner is told to do something
// about the VM other than to say or send. The files are in the order in which the way reaches them.
//
// A guest's write at level ha, until the guest is told that it is done:
//
//	node.go               gives the VM what happens to it
//	vm/events.go          finds the part that it concerns
//	vm/disk.go            has the mirror do it: Primary where the VM runs, Replica on the other home
//	mirror/primary.go     what the write waits for: earlier ones, a copy of its extent, the record of its intent
//	mirror/op.go          which writes are under way, and what each waits for
//	mirror/issue.go       to which copies it goes, and which of them the guest waits for
//	mirror/extents.go     where the copies may differ
//	receive.go            gives the VM what the other home says
//	mirror/replica.go     in which order writes get on the other copy, and up to which they are acknowledged
//	mirror/complete.go    what can go on now, and when the guest is told
//
// A checkpoint, from the end of its epoch until the output of that epoch leaves:
//
//	node.go               wakes the VM
//	vm/vm.go              wakes its parts
//	pair/primary.go       whether the other home still answers; in the end, that the output may leave
//	vm/events.go          whether there is anything to decide before the next checkpoint
//	vm/run.go             whether the guest stays suspended, for the other home to go on with
//	vm/pairing.go         brings disk and memory of an epoch together, on both homes
//	vm/suspend_backoff.go how long a guest rests after it failed to suspend
//	pair/capture.go       has the epoch captured, then sends it
//	pair/schedule.go      how long an epoch lasts
//	mirror/primary.go     which write is the last of the epoch
//	receive.go            gives the VM what the other home says
//	pair/secondary.go     when the checkpoint has all its disk writes, and is acknowledged
//
// A failover, from the silence of the host that ran the VM until the other home launches it, which is a start like any other:
//
//	node.go               looks who is silent, and has the VMs reconciled
//	silence.go            from when on a host counts as silent
//	vm/vm.go              what this host is to the VM; takes its new configuration
//	vm/secondary.go       whether this home may take the VM over, and how long it waits before it asks
//	pair/secondary.go     acknowledges nothing more of the old generation
//	vm/proposal.go        asks the log until it has decided
//	log.go                applies what is decided, to the pool first and then to its VMs
//	control/drain.go      what is decided, because a majority has it
//	pool/apply.go         whether the change is legal, and what it makes of the VM's configuration
//	vm/launch.go          whether this life of the host may launch the VM, and from what: the memory that is held here, or the disk
//	vm/boot_failures.go   when the attempts to boot began
//
// # Operators' commands
//
// Any member accepts a model.Command, and gives it one final answer. A command that cannot finish at once waits in one of four stages:
//
//	command ──► forwardedCommand ══► receipt, on the host that has to carry it out
//	  │                                 │
//	  └───────────► dispatch ◄──────────┘
//	                   ├─► logCommand         one entry of the log: members, policies, documents, levels, on and off
//	                   ├─► pendingOverride    declare-dead
//	                   └─► vm.pendingMove     a migration, a move of the second copy, a start from the recovery copy, a fail-back
//
// All four follow the state machine that package internal/lifecycle draws, and end in Node.answer. A command that still waits at its
// deadline is refused. The stages differ in what they wait for, and in what they do with a command that is in flight by then:
//
//	stage             waits for                     in flight at the deadline
//	forwardedCommand  a destination that answers    its outcome is unknown, unless an answer or a report of progress comes soon
//	logCommand        quorum, and its turn          it is withdrawn through the log, which takes quorum
//	pendingOverride   the member's silence          never
//	pendingMove       a target that is ready        a guest's move is completed, and a proposal is withdrawn
//
// operations.go has the queue that retries the first three. A pending move advances whenever its VM is reconciled.
//
// # Failure detection
//
// Each heartbeat announces its sender's interval, and the receiver's timeout follows the slower of the two members. A member that slows
// down first announces that at the old rate, so a change of the pool's failure detection time makes nobody a suspect.
//
// Messages move off a link that lacks three heartbeats which arrived over another one, before the link counts as down. Both sides avoid
// a link that comes back with a delay in one direction, until it has caught up.
package engine
