// Package lifecycle defines how an operator's command waits, expires and ends in the engine. It has no state of its own: the node or
// the VM that carries out a command keeps its Timer, and derives its State anew at each step.
//
//	                        sent, proposed or begun
//	accepted ──► Waiting ───────────────────────────► InFlight
//	              │   │  ◄───────────────────────────    │
//	              │   │     it has to be tried again     │
//	              │   │                                  │ the outcome is known,
//	              │   │ it takes one step, is refused,   │ or can no longer be learned
//	              │   │ or its deadline has passed       ▼
//	              │   └─────────────────────────────► Finished ──► one answer to the caller
//	              ▼
//	          HandedOver ──► accepted by another stage, for the same caller
//
// The deadline ends only a command that is waiting. A command in flight may still take effect, so a refusal could turn out to be
// false (R12). Its stage has to withdraw it, complete it, or report that the outcome is unknown.
package lifecycle

import (
	"time"

	"holdfast/engine/model"
)

// State is where a command stands after a step.
type State uint8

// The states of a command.
const (
	Waiting    State = iota // something is in its way, which becomes the reason for its refusal at the deadline
	InFlight                // it may take effect even if this member does nothing more
	Finished                // its caller can be answered
	HandedOver              // another stage has it now, and will answer
)

// Timer has the times of a command on the node's clock.
type Timer struct {
	Accepted model.Time // when its current stage took it
	Deadline model.Time // model.Never if it may wait indefinitely
}

// Expired reports whether the deadline has passed.
func (t Timer) Expired(now model.Time) bool { return now >= t.Deadline }

// Ends reports whether a command in the given state gets its answer now.
func (t Timer) Ends(state State, now model.Time) bool {
	return state == Finished || state == Waiting && t.Expired(now)
}

// InGracePeriod reports whether the command may still wait for something that it can do without. That lasts for at most limit, and
// leaves at least half of the command's time for carrying it out.
func (t Timer) InGracePeriod(now model.Time, limit time.Duration) bool {
	return now < t.Accepted.Add(min(limit, t.Deadline.Sub(t.Accepted)/2))
}
