package operate

import (
	"context"
	"errors"
	"time"
)

const (
	// codeShutdownOverdue is that of an operation which waits for a guest that does not shut down, and has no deadline.
	codeShutdownOverdue = "SHUTDOWN_OVERDUE"
	// overduePatience is how long a command still waits then. The code may be left from before the command gave the guest a deadline.
	overduePatience = time.Minute
)

var errShutdownOverdue = errors.New("a guest has not shut down yet, and was not powered off")

// watchShutdown returns a context that ends with errShutdownOverdue when the codes that are passed to observe have said so for long
// enough. With --within, that limit applies instead.
func (o *submission) watchShutdown(ctx context.Context) (watched context.Context, observe func(code string), stop func()) {
	watched, cancel := context.WithCancelCause(ctx)
	var timer *time.Timer
	observe = func(code string) {
		overdue := code == codeShutdownOverdue && o.within <= 0
		switch {
		case overdue && timer == nil:
			timer = time.AfterFunc(overduePatience, func() { cancel(errShutdownOverdue) })
		case !overdue && timer != nil:
			timer.Stop()
			timer = nil
		}
	}
	return watched, observe, func() {
		observe("")
		cancel(nil)
	}
}
