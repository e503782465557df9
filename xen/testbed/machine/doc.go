// Package machine models the computers of the test bed: hosts with a hypervisor, their guests, and the network on which clients use those guests.
// Real daemons run on them, in real time or in a testing/synctest bubble.
//
//	client ◄──► LAN ◄──► NIC with its plug ◄──► guest ──► NBD client ──► daemon
//	                            ▲                 ▲                        │
//	                            └── Process: hypervisor, journal, devices ◄┘
//
// A guest is the simulator's (package sim/guest), so its whole state is in its pages and on its disk, and clients see what a daemon loses of either.
// It also keeps a checksum of every sector in its memory, and so notices a disk that is of another instant.
//
// A daemon reaches its machine only through a Process. That can be stopped and killed, so the clean-up of a killed daemon has no effect.
//
// The LAN's mutex owns the state of all its machines. It is never held across a sleep or a call into a daemon. The package does not connect
// members with each other, and judges no history.
package machine
