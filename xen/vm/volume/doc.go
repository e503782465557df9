// Package volume is this host's side of a VM's mirrored disks. It serves them to the guest over NBD, performs the engine's disk
// effects on the local copy, and guards that copy while the VM is off. It decides nothing about replication and touches no domain.
//
//	guest ─► Attacher ─► NBD ─► frontend ─► engine ─► Perform ─► the local copy (package disk)
//	                                          └─────► Send ─► link ─► Receive ─► engine ─► Perform ─► the peer's copy
//
// A recovery copy gets the guest's completed writes through package recovery. On its host the same copy is opened with a journal.
//
// The engine sees no disk data, only numbers. The data waits in payload caches until an effect names it. Perform is in effects.go,
// and Send and Receive, which carry a write's data to the peer, are in payloads.go.
//
// The engine serves a guest's disks only once it has started, but QEMU reads from each disk while it loads a twin's state. Until then
// reads are answered from the local copy (early_reads.go), which matches the checkpoint because all writes still wait.
//
// A write that the guest is expected to flush by itself is made durable at once, which saves a round trip. Guests use the
// kernel's NBD client, because a block backend in user space over the grant device was no faster in the lab.
//
// The copy is written to, deleted and renamed only through this host's claims (package claim). Before it is opened or removed, inspect.go
// and recognize.go gather the facts, runner.CopyState chooses the action, and lifecycle.go performs it.
//
// A backup reads the primary's copy through a copy-before-write view (package view). It waits like a packet in the plug before its
// first byte leaves, so no failover can take back what it shows. A restore is a keep-copy whose change the daemon makes itself.
//
// # Blocks without a checksum
//
// Data that the guest has not written, as after protect or import, gets its checksums from the first resync or in the background. If a
// scrub finds that the copies differ where neither has a checksum, the guest keeps the data that it sees. The other version is saved in a
// file, which the event versions-kept names.
//
// A power cut turns the checksums near recent writes into hints. The other copy is asked about a block that contradicts its hint, before the
// guest first uses it and before a resync sends it (hints.go).
//
// A power cut can also leave a block unreadable and without its checksum. At levels restart and ha, the next resync repairs it from the other
// copy, if that was in sync. This requires that the guest has not used the block, and that the copy has stayed open, since the VM booted.
// Reads of it fail until the resync ends. Otherwise, and at level ft, the other version may be outdated. It is then saved in such a file,
// and the guest gets an I/O error until the block is overwritten.
//
// # Owners
//
//	Store, Volume, frontend, offlineGuard   the node's loop
//	opener                                  one worker per volume, which opens and closes the copy and attaches the disks
//	heldWrites                              one worker per volume, for the writes that wait for their checkpoint
//	recovery.Journal                        one worker per volume
//	scrubber                                one goroutine per volume at a time
//	listeners                               one worker per host
//
// Reads and writes run on goroutines of their own, ordered by ioFence, and post their results to the loop. The loop waits for no
// file, device or socket: package nbd writes a reply only if that cannot block, and queues it otherwise.
//
// # Wiring
//
// Call NewStore before the loop runs, Confirm after the effects of each step, and Throttle before a peer's message is posted. When
// the loop has ended, close each Volume and then the Store. All other methods are for the loop unless their comment says otherwise.
package volume
