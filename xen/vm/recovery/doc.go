// Package recovery moves a VM's writes to its recovery copy on a distant host, and keeps that copy's journal. Package dr of the engine
// decides what is sent and when the copy moves. This package has the data, and knows neither the engine's loop nor the guest.
//
//	 primary                                              recovery host
//	Keep, Send ─► Sender ══ one connection per VM ══► Receive ─► engine ─► Journal: Store ─► Seal ─► Apply ─► the copy
//	                 ▲                                   │
//	                 └───────────── receipts ────────────┘
//
// Entries are compressed once, and stay so in the journal. Zeros and discards have no data. An extent is first offered by its SHA-256,
// and only sent if the recovery copy has something else there. So a first copy that is begun again, or the full copy before a
// fail-back, sends only what differs.
//
// The guest never waits, because the Sender holds on to a write's buffer without copying it. Beyond 64 MiB or 16,384 writes per VM,
// only their extents are noted, and read later. Entries that follow each other are collected for 5 ms, and at most 512 writes are in
// flight. The stream slows down when it adds 100 ms to the round trip, so that a router's queue stays short for heartbeats and the
// mirror.
//
// A Sender's methods never wait, and may be called from any goroutine. A Journal belongs to one goroutine at a time.
//
// # Failures
//
//   - After a broken connection, the Sender repeats the entries that have no receipt.
//   - After a restart of a daemon, the stream returns to the last point. A first copy is not sent again: it goes straight to the disks,
//     where the offers find it.
//   - If the recovery host's disk is full or fails, the copy stays at its point and is reopened. The journal also fails at twice the
//     size of the disks.
//   - A block that the primary cannot read stops the stream until it is repaired or overwritten.
package recovery
