// Package replace gives a VM other disks, or only a fresh start, so that no failure on the way leaves it off or with a mixture.
//
// A revert, a restore, keep-copy and a restart are paths through one state machine:
//
//	             ┌──────────── can be cancelled ────────────┐
//	revert ────► stage ─► verify ─► stop ─► keep ─► decide ─► write ─► pair ─► start ─► done
//	restore ─┘                      ▲  │                        ▲                ▲
//	restart ────────────────────────┘  └────────────────────────┼────────────────┘
//	keep-copy ──────────────────────────────────────────────────┘
//
//	stage    fills a file beside this host's copy with the new data. The VM is untouched.
//	verify   reads the present disks, which are the undo, and repeats the command's checks. Hours may have passed.
//	stop     puts a restart into the pool's log, as a guest.ShutdownTime, and then switches the VM off.
//	keep     waits until the guest has ended, and keeps its disks as a snapshot.
//	decide   puts a volume.KeptCopy into the log, which names the stage. From then on neither host opens its copy.
//	write    is done by package volume, on whichever daemon runs on that host. keep-copy has nothing to write.
//	pair     has the other home revert its own copy, which spares the resync.
//	start    starts the VM from the chosen copy, or else as the command start does. It then removes the restart from the log.
//
// The two documents are all that is stored, and they say what becomes of work that is interrupted:
//
//	before stop      nothing has happened, and the stage is swept away
//	before decide    the restart is left: this member's next daemon, or any other member meanwhile, starts the VM as it was
//	after decide     the chosen host completes the work as soon as it can. If it stays unreachable, the other home takes the
//	                 decision back as keep-copy would, and starts the VM as it was, unless that was off before
//	after start      the VM has its new disks, and only one copy until the other home has them too
//
// The function next is the machine, and is pure. A Runner reads its state in the node's loop, and performs each step outside. The
// commands that follow from the documents are each for one generation of the VM, so several members may be at them at once.
//
// The package admits nothing and words no answer: that is up to the command, which passes its checks in the Job.
//
// The wiring calls New before it starts the node, and runs Runner.Continue in a goroutine.
package replace
