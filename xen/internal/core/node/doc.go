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
// In tests, a query or a step outside the loop panics, and so does a call that waits inside it.
//
// Parts that only report on the pool get the node as an Observed, and read a Snapshot.
package node
