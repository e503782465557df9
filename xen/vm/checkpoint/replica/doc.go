// Package replica carries a guest's state from the host that runs it to the one with its twin.
//
//	Sender ── parts 1, 2, 3 … ──► Receiver ──► Twin
//	       ◄── "I have up to n" ──
//
// Parts come in order and each of them once, whatever happens to connections. What the other side did not confirm is
// sent again over the next connection, and nothing else. The Sender also dials again after link.RenewAfter bytes, to get new keys.
//
// A backlog is spread over a second connection on another link, and the Receiver restores the order. If either connection fails or
// holds the other up, both are closed, and the stream continues on a new one. So no part is ever under way twice.
//
// A Receiver keeps a checkpoint until it is whole, so it tells the Sender how many pages it has room for, and refuses what does not fit.
//
// # Stream format
//
// Numbers are little-endian, and nothing is stored. The Sender begins with a hello: the VM (2 bytes), the session (8) and the copy's
// number (8). Bit 63 of that number is always set. Bit 62 asks whether the Receiver can decompress, bit 61
// whether it takes a second connection, bit 59 whether the twin resumes from transparent checkpoints, and bit 58 whether it takes
// part 6. Bit 60 marks the second connection.
//
// The Receiver sends words of 8 bytes:
//
//   - The twin's number. If it is unchanged, only missing pages are sent.
//   - At the start and after each change: its limit in pages, with bit 63 set. Bits 62, 61 and 59 answer the same bits of
//     the hello with yes, bit 58 answers bit 59 with no, and bit 57 answers bit 58 with yes.
//   - At the start, and after each part or batch of small parts: the number of parts received.
//   - Once there is a second connection: a receipt for a part that is early, large, or of the first copy. It is the number of the part,
//     from 0, with bit 62 set.
//
// Each part has the length of the rest (4 bytes), a kind (1) and a body:
//
//	1         up to 256 pages of the first copy, or ranges of unpopulated frames (package state); written at once
//	2         the same for a checkpoint; kept until it is whole
//	3         vCPUs, devices, recent replies, platform state, and the state of a transparent checkpoint
//	4         the engine's message that completes the checkpoint
//	5         the number of the next part on this connection (8 bytes), if those between take the other; counts as no part
//	6         kind 3, with all but the replies as differences (package state) from the last part 6, or from nothing
//	129, 130  kind 1 or 2, compressed
//
// A compressed part has the length of the uncompressed one. Each 64 KiB of its body is one S2 block, preceded by its compressed length
// (4 bytes). The Sender keeps parts uncompressed until they are confirmed, and each connection compresses as it writes if data queues
// up behind a slow link.
//
// Part 3 is a list of fields, each behind its length as a varint: the HVM context, the device model's state, and then lists in the same
// form. A list has the recent replies of one NIC, or an empty field and the platform state, or two empty fields and the transparent
// state.
//
// Within a session, a Receiver rejects a copy with a lower number than its current one. Once it has a checkpoint, it rejects every
// other copy.
//
// # Agreeing on transparent checkpoints
//
// A receiver that ignored the transparent state would resume the guest wrongly, so only one that has set bit 59 gets it.
//
//   - The sender always asks, because the VM's method may change during the stream.
//   - A twin's answer never changes. If it differs after a reconnect, the stream ends before any part is sent.
//   - The primary allows the method only after a yes. If the sender is given such a checkpoint without one, it ends the stream.
//   - If a twin fails on a transparent checkpoint, it is destroyed. For 24 hours, that daemon's new twins of the VM answer no.
//
// # Both replication links
//
// The stream's first connection prefers a2, because messages prefer a1. Once 256 KiB are under way on it, the sender opens a second
// connection on the other replication link, and keeps it. Each further part goes to the connection with less under way. Small
// checkpoints stay on the first connection. The management network carries the stream only while no replication link works, and never a
// second connection.
//
// The receiver takes parts in the order of their numbers. It reads at most 32 parts ahead, and only within the VM's share of the memory
// budget. With a limit below 4 MiB, the sender uses one connection.
//
// Both connections are closed if a part is missing for 200 ms plus three parts' time although a later one has arrived, or if a link has
// cost 200 ms by being more than three times slower than the other. The next second connection waits for 1 s, doubling up to 2 minutes.
// If the first link fails while it alone has parts under way, the stream moves when the engine repeats the checkpoint's message, the
// link counts as down, or TCP gives up.
package replica
