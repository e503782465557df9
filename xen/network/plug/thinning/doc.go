// Package thinning lets TCP streams reach their speed at level ft, by dropping ACKs that a later one repeats.
//
// Checkpoints make the round trip vary by more than 4 ms. HyStart, a part of Linux's CUBIC, takes that for a growing queue and ends slow
// start at a few dozen segments, after which the window grows by about 5 % per checkpoint. But HyStart decides only after nine ACKs in one
// round trip, whereas Linux doubles its window however few ACKs report the data. So at most three ACKs pass for each epoch.
//
//	guest ──► card ──► program "from guest" ──► plug ──► network
//	guest ◄── card ◄── program "to guest" ◄───────────── network
//	                        │
//	                  table of connections ◄──► Thinner, at each mark and release
//
// In a download the guest sends. At a release the Thinner knows which bytes leave, and the client's ACKs in the middle of them are
// dropped. The one for the last byte passes, and so does every ACK after two more releases of that connection's data.
//
// In an upload the guest acknowledges, and nobody knows which ACK will be the last of the epoch. The first one passes. Each further one
// replaces its predecessor in the table, and Mark puts the newest into the plug. It then leaves at the same moment as without thinning.
//
// These always pass: data, ACKs of nothing new (duplicates, window updates, probes and their replies), SACKs, any flag but ACK, any
// option but timestamps, and whatever is not TCP directly in unfragmented IPv4 or IPv6 with at most one VLAN tag.
//
// Other systems open their window by a few segments per ACK (RFC 3465, RFC 9406), and would get slower. So a stream is thinned only if its
// sender's SYN is that of Linux, and only while it keeps growing as in slow start. Afterwards it gets all its ACKs again.
//
// Nothing here lets a packet leave early (R1): the programs only drop, and a withheld ACK goes through the plug. A failover needs none of
// this state, and the programs stop when the daemon ends. If an ACK is lost with them, the sender retransmits and gets a duplicate.
package thinning
