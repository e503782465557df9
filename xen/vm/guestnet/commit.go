package guestnet

import (
	"errors"
	"slices"

	"holdfast/engine/model"
)

// errUncommitted is the fate of what would have left with output that was dropped.
var errUncommitted = errors.New("the VM has lost its other host or has moved, before the state was confirmed there")

// commitWaiter stands in the plugs like a packet of the guest.
type commitWaiter struct {
	releases int // that it still waits for
	done     chan<- error
}

// AwaitCommit returns a channel that gets nil when a packet that the guest sent now would leave. From then on no failover can take
// back what the guest has done so far. It gets an error if that packet would be dropped.
func (o *Output) AwaitCommit() <-chan error {
	done := make(chan error, 1)
	switch {
	case o.commit != committing:
		done <- errUncommitted
	case !o.holds:
		done <- nil
	default:
		o.waiters = append(o.waiters, commitWaiter{releases: len(o.markedSince) + 1, done: done})
		o.requestCommit()
	}
	return done
}

// requestCommit asks for the next checkpoint or barrier, which an idle guest would not get soon.
func (o *Output) requestCommit() {
	if len(o.waiters) > 0 {
		o.port.env.Later(model.Event{Kind: model.EventOutput})
	}
}

// releaseWaiters follows the release of the oldest mark.
func (o *Output) releaseWaiters() {
	for i := range o.waiters {
		if o.waiters[i].releases--; o.waiters[i].releases == 0 {
			o.waiters[i].done <- nil
		}
	}
	o.waiters = slices.DeleteFunc(o.waiters, func(w commitWaiter) bool { return w.releases == 0 })
}

// endWaiters gives all waiters the same result.
func (o *Output) endWaiters(result error) {
	for _, w := range o.waiters {
		w.done <- result
	}
	o.waiters = nil
}
