// Package snapshots keeps a host's snapshots and the pool's catalogue of them in line with each other.
//
//	Take ─► files here ─► in the catalogue ─► the other home fetches it ─► deleted or expired ─► each holder removes its files
//
// The files are the truth (R11). A host enters what it has, also after a crash or an override, and withdraws what it has lost. It
// removes files only for a deletion in the log or, once the VM has left it, when all of the VM's homes have read them intact.
//
// One goroutine reconciles, and starts others that fetch. Another one scrubs and repairs. They have no timers while there are no
// snapshots. No method of a Keeper is for the loop, except Pin. The wiring calls New before it starts the node,
// Start after that, and Wait after it has ended.
//
// # The catalogue
//
// A Catalogue is what the pool's log says about a VM's snapshots: which ones it has, which hosts hold them, and which were deleted.
// The functions that read and write it need no Keeper. Those that take a node are for the loop.
//
// # Transfers
//
// A snapshot is stored on the host that takes it, and other hosts fetch it from a holder.
//
//	holder                                  other host
//	  manifest ───────────────────────────► clones its own copy, while the guest goes on writing
//	  write intent since the instant ─────► finds the suspect extents
//	  compares ◄─────────────────────────── a digest of each chunk in them
//	  the chunks that differ ─────────────► overwrites them, and commits
//
// So the snapshot shares its blocks with the copy on both hosts, and little data crosses the network. A Holder brings single blocks
// and checksums for repairs.
//
// # One instant
//
// P is the primary, S the other home, and the rules are those of docs/dev/protocol.md.
//
// As for a backup, P saves each 64 KiB chunk before the guest first overwrites it, and waits until no failover can take the instant back.
// It then reflinks or copies 4 MiB of the live disk at a time, with the checksums, and replaces the chunks that have been saved. A chunk
// that is not saved by then cannot have been overwritten.
//
// A reflink reads nothing, so damage that nobody has noticed enters the snapshot together with the checksum that exposes it. A known bad
// block makes the snapshot fail, as does a closed copy that still lacks a sealed checkpoint or part of a restore.
//
// # The same on both hosts
//
// S clones its own copy later, while writes go on. The hosts then compare a digest of each chunk in the suspect extents (GMAC with a
// fresh random key), and S fetches those that differ. They skip what is a hole on both.
//
// All extents are suspect, unless both copies were in sync in one generation from the
// instant to the end of that clone, P's copy was not reopened, and no restore was pending. Then these are:
//
//   - those in P's write intent at any time since the instant;
//   - those in S's write intent at any time since its clone began;
//   - those for which S held writes when its clone began, and those that it could not read.
//
// That is enough, because an extent of the clone can differ in only two ways. If it lacks a write from before the instant, P had not yet
// removed that write's entry (R7), or S still held the write (R6). If it has a later write, S logged that first. Either S still had the
// entry during the clone, or it had removed it, which it does only after P has removed its own.
//
// So that few extents are suspect, P removes the entries that only linger before it takes the instant. Outside the suspect extents the
// snapshots are only as equal as the copies: unnoticed damage, or what a thin volume shows in discarded blocks, can differ.
//
// Where P cannot read a suspect piece, S keeps its own only if the VM has been off since the instant, and P's checksums match. A checksum
// alone is not enough, because all versions of a block that ends in its own CRC have the same one. A fetched block that another snapshot
// on S has at the same position is reflinked from there.
package snapshots
