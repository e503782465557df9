// Package placement turns the operators' policies and the hosts' inventory into the rules of engine/policy, and keeps the start order.
//
//	policies (a document of the pool) ──┐
//	capacity (a document of each host) ─┼─► desired rules ─► the statements that the log lacks ─► engine/policy
//	memory (each VM's definition) ──────┘
//
// The documents are the truth, and the engine's rules only follow from them. A command therefore changes the policies in one atomic
// write. If its daemon dies after that, the leader makes the remaining statements. Nothing is written while nothing changes.
//
// A host's capacity is its free memory plus what the pool's domains take, so it does not change when the pool starts a VM. It is
// measured with each admission, with a status at most every 30 s, and every 10 minutes. The host publishes a change of more than 32
// MiB, and a decrease only if a measurement 5 s later confirms it. A host that does not report its total memory has no limit. The log
// checks each admission again, so two commands cannot take the same memory.
//
// Every minute, each host also checks the VMs that it has no copy of: bridges, kernel, disk space and CPU features. The engine chooses
// no host that failed, unless an operator names it. No host publishes anything until all members speak protocol 8, because an earlier
// release would balance onto unfit hosts.
//
// The start order does not change how the pool decides a start. The domain stays paused until its turn, and its host asks the hosts of
// the earlier VMs twice a second.
//
// The package chooses no host and refuses no failover: the engine places and moves copies, and package manage admits commands.
// The node's loop owns all state. Methods are for the loop, unless their comment says otherwise.
//
// The wiring calls [New] before it starts the node, runs Run in a goroutine, and gives Turn to package guest.
package placement
