package runner

import "holdfast/engine/model"

// EpochGate keeps a guest's requests out of a checkpoint that was taken before they were made (R6).
//
// The engine counts a write to the epoch that is open when it hears of the write. A guest resumes before the engine has
// heard of its checkpoint, so a write that it makes in between would reach the secondary's disk with a memory image that
// knows nothing of it. Such requests wait here:
//
//	suspend ── capture ── Close ── resume ── EventCaptured ── Open
//	                        └──── Hold keeps requests ─────────┘
//
// The zero value is an open gate.
type EpochGate[T any] struct {
	closed bool
	held   []T
}

// Close must be called before a guest resumes from a capture, also from one that failed.
func (g *EpochGate[T]) Close() { g.closed = true }

// Hold keeps a request if the gate is closed, and reports whether it did. Otherwise the caller goes on with the request.
func (g *EpochGate[T]) Hold(request T) bool {
	if g.closed {
		g.held = append(g.held, request)
	}
	return g.closed
}

// Open must be called after the engine has had EventCaptured, or when the instance ends. It returns the requests that
// were held, oldest first. They go before any later one.
func (g *EpochGate[T]) Open() []T {
	held := g.held
	*g = EpochGate[T]{}
	return held
}

// EpochGaps remembers the writes that a secondary could not keep for their epoch (EffectDiskHold), for lack of room or
// because their data was gone. The engine counts them as held. An epoch with such a gap must never be sealed, nor any
// later one: after a failover the guest would miss a write that it knows to be done (R6).
//
// The zero value has no gaps.
type EpochGaps struct {
	first model.Seq // the first write that was not kept; 0: all were
	cause error
}

// Add records that a write was not kept, and why. cause must not be nil.
func (g *EpochGaps) Add(write model.Seq, cause error) {
	if g.first == 0 || write < g.first {
		g.first, g.cause = write, cause
	}
}

// Check returns why the epoch that ends with the write last must not be sealed, or nil if it may be.
func (g *EpochGaps) Check(last model.Seq) error {
	if g.first != 0 && g.first <= last {
		return g.cause
	}
	return nil
}

// Sealed records that an epoch was sealed.
func (g *EpochGaps) Sealed() {
	if g.first == 0 {
		g.cause = nil
	}
}

// Discard forgets the gaps, together with the held writes (EffectDiscard, EffectActivate).
func (g *EpochGaps) Discard() { g.first = 0 }

// Cause returns why a write was last not kept, for operators. It outlasts Discard, and is nil again once an epoch is sealed.
func (g *EpochGaps) Cause() error { return g.cause }
