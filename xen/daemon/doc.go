// Package daemon runs the engine on a real member of a pool. It only wires up the other parts of xen, and is their exported
// facade. docs/dev/architecture.md shows how they work together, and package node has the rules of the loop.
//
// # When the daemon ends
//
// Guests keep running, but their writes and replies wait, because only the daemon can reach the other host. systemd starts the daemon
// again after 100 ms, and kills one that hangs for 30 s. The next daemon takes over the running domains, and destroys twins and domains
// that never ran.
//
// The daemon ends by itself if its system disk rejects a record or hangs for 30 s, and its VMs then fail over. It retries every 5 s,
// and rejoins when it can write again. It leaves its newest 200 events in /run/holdfast, so that they can be read although the disk did
// not take them. An error that concerns only one VM never ends the daemon.
//
// # Memory
//
// A guest's writes pass through pooled buffers (package buffer). The daemon collects garbage after 16 MiB or a fifth of its heap,
// whichever is more, unless GOGC is set.
package daemon
