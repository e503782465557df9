// Package launch starts a daemon inside a test or a test bed, serves its operators' API, and ends both. The caller makes the
// configuration.
//
//	New ─► Start ─► Ready ─► Stop, or Wait until it ends by itself
//
// A Process adds no timer, and no goroutine but the daemon's own and those of the API, so it also works in virtual time.
package launch

import (
	"context"
	"sync"

	"holdfast/xen/api"
	"holdfast/xen/daemon"
)

// Process is one incarnation of a daemon. Set its fields before Start.
type Process struct {
	// Listen, if not nil, serves the operators' API as soon as the daemon takes commands. An error ends the daemon. The server is
	// closed when the context ends.
	Listen func(operators api.Member) (*api.Server, error)
	// Ended, if not nil, is called on the daemon's goroutine with the reason for its end.
	Ended func(error)

	ctx     context.Context
	cancel  context.CancelCauseFunc
	started chan struct{}
	ended   chan struct{}
	err     error // set before ended is closed
	serving sync.WaitGroup
}

// New returns a process that has not started yet, and that ends with parent at the latest.
func New(parent context.Context) *Process {
	p := &Process{started: make(chan struct{}), ended: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancelCause(parent)
	return p
}

// Context returns the daemon's context.
func (p *Process) Context() context.Context { return p.ctx }

// Cancel tells the daemon to end, and does not wait for that.
func (p *Process) Cancel(cause error) { p.cancel(cause) }

// Start runs the daemon on a new goroutine. cfg.Started, if there is one, is called after Listen and before Ready returns.
func (p *Process) Start(cfg daemon.Config) {
	started := cfg.Started
	cfg.Started = func(d *daemon.Daemon) {
		if err := p.serve(d); err != nil {
			p.cancel(err)
			return
		}
		if started != nil {
			started(d)
		}
		close(p.started)
	}
	go func() {
		defer close(p.ended)
		p.err = daemon.Run(p.ctx, cfg)
		if p.Ended != nil {
			p.Ended(p.err)
		}
	}()
}

func (p *Process) serve(d *daemon.Daemon) error {
	if p.Listen == nil {
		return nil
	}
	server, err := p.Listen(d.Operators())
	if err != nil {
		return err
	}
	p.serving.Add(1)
	context.AfterFunc(p.ctx, func() {
		defer p.serving.Done()
		_ = server.Close()
	})
	return nil
}

// Ready waits until the daemon takes commands. If it ends before that, Ready returns why.
func (p *Process) Ready() error {
	select {
	case <-p.started:
		return nil
	case <-p.ended:
		return p.Wait()
	}
}

// Wait waits until the daemon has ended, and returns why. It also waits for the server to close, because that removes the socket's
// path, which the next incarnation needs.
func (p *Process) Wait() error {
	<-p.ended
	p.cancel(p.err)
	p.serving.Wait()
	return p.err
}

// Stop ends the daemon and waits for it. The result is the cause, unless the daemon had ended for another reason.
func (p *Process) Stop(cause error) error {
	p.cancel(cause)
	return p.Wait()
}
