// Package netprobe finds out whether the guests' networks carry traffic, and which host is cut off if they do not (R14).
//
// Two hosts that share a VM are partners. In each round they send each other a probe on every bridge and VLAN of that VM. Nothing else
// happens while the probes arrive.
//
//	probes arrive ──2 are overdue──► inquiry ──5 are lost──► verdict ──3 arrive in a row, both ways──► probes arrive
//
// A network that is new to two partners has its first verdict as soon as one probe has passed each way: see Unjudged.
//
// During an inquiry the partners compare their views over the replication links, and both ask the same referees:
//
//   - neighbours, which are machines that were heard on that VLAN, with an ARP probe;
//   - other hosts that have the network, with probes;
//   - other members, over the management network, if that shares the uplink.
//
// A host is cut off if it reaches no referee, while its partner reaches one that it does not. Each question needs an answer, so this
// also decides faults in one direction. See judge for the rules.
//
// A probe is lost only when its sender has said that it was sent. A host that is busy, restarts or sends no probes therefore
// loses none, and no clocks are compared. The members of a bond have a check of their own, which only reports: see BondMember.
//
// A probe is an Ethernet frame of type 0x88b5 with "HFP1", the sender's number in one byte, its round in eight bytes (big-endian), the
// address of its uplink, and the first 27 bytes of an HMAC-SHA256 of the frame so far and of the sender's NetworkID. The key is in the
// sender's View.
//
// The package has no goroutine, clock or socket. A Wire carries the frames, and package netcheck does the rest.
package netprobe
