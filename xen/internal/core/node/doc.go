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
package node
