// Package node runs the engine of one member. One goroutine, the loop, owns the engine and the control state of every other part
// of the daemon.
//
//	any goroutine ── Post, Do, Soon ──► inbox ──► loop ──► Step ──► runner.Queue ──► the handler of each effect
//	      ▲                                        │                                        │
//	      │                                        └──► journal (its own goroutine)         ▼
//	      └──────────────────────────────────── result ◄──────────────────────────── a worker.Queue
//
// The loop sends the heartbeats of all VMs, so nothing may block it. A handler gives slow work to a worker, which posts the result.
// If later effects of the same VM must not overtake that work, the handler calls Defer.
//
// Methods are for the loop, unless their comment says otherwise. Between Open and Run, the caller of Open counts as the loop.
// So does the caller of TryInline: on an idle host, a request runs from socket to socket in the goroutine that has read it.
// In tests, a query or a step outside the loop panics, and so does a call that waits inside it.
//
// Parts that only report on the pool get the node as an Observed, and read a Snapshot.
//
// # Rules for the parts
//
//   - Data that a worker uses is in a type of its own.
//   - The loop gets only bounded input. Each field of a request has a limit in xen/api/limits.go, and a command parses its files and
//     checks their size before it enters the loop.
//   - Every effect has a handler, or TestEveryEffectHasAHandler fails.
//   - Queues are bounded. A full inbox slows its senders down. Messages that cannot be queued are dropped, and the engine repeats them.
//     A worker's overflow ends the daemon.
//   - Safety rules belong in engine/runner, where campaigns execute them too.
//   - No mutex is held across I/O, or tests in virtual time stop. Use a channel or iolock.Mutex.
package node
