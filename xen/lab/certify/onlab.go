package certify

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/scenarios/script"
	"holdfast/xen/lab"
)

// RunAlone starts a lab for one script, runs the script there, and ends the lab: nothing of it is left, whatever happens. Of the
// configuration name, folders and programs matter. Its daemon is Holdfast's, which runs if the driver is Holdfast.
func RunAlone(ctx context.Context, c lab.Config, s *script.Script, driver string, opt Options) (*Result, error) {
	d, err := NewDriver(driver)
	if err != nil {
		return nil, err
	}
	return runAlone(ctx, c, s, d, opt)
}

func runAlone(ctx context.Context, c lab.Config, s *script.Script, d Driver, opt Options) (*Result, error) {
	if err := Supported(s, d, opt); err != nil {
		return nil, err
	}
	l, err := startFor(ctx, c, s, d, opt)
	if err != nil {
		return nil, err
	}
	result, err := l.do(ctx, func(ctx context.Context) (*Result, error) { return Run(ctx, s, d, l.client, opt) })
	return result, l.end(err)
}

// startFor starts the lab that a script needs.
func startFor(ctx context.Context, c lab.Config, s *script.Script, d Driver, opt Options) (*running, error) {
	guest := GuestFor(s, d, opt)
	c.Guest, c.Seed = &guest, opt.Seed
	if c.Witness = usesWitness(s, d); !d.Members() {
		c.Daemon = ""
	} else if opt.Stock {
		if c.Daemon = ""; c.Stock == nil || c.Stock.Package == "" {
			return nil, errNoPackage
		}
	} else if c.Daemon == "" {
		return nil, errors.New("driver " + d.Name() + " needs the files that hosts get; make build puts them into bin/host")
	}
	return launch(ctx, OfClient(lab.NewClient(c)), func(ctx context.Context, ready func()) error { return lab.Supervise(ctx, c, opt.teller(), ready) })
}

// usesWitness reports whether the witness of a script is a machine of the lab.
func usesWitness(s *script.Script, d Driver) bool { return d.Members() && s.Witness.Name != "" }

// errEnded is the cause of the end of a run whose lab ended without an error.
var errEnded = errors.New("the lab ended during the run: somebody asked it to; try again")

// running is a lab that was started.
type running struct {
	client Lab
	life   context.Context // ends with the lab, whose error is the cause
	stop   context.CancelCauseFunc
	ended  chan error
}

// launch returns when a lab is up. ctx bounds only that.
func launch(ctx context.Context, client Lab, supervise func(ctx context.Context, ready func()) error) (*running, error) {
	l := &running{client: client, ended: make(chan error, 1)}
	l.life, l.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	defer l.endWith(ctx)()
	started := make(chan error, 2) // the first one says whether the lab ever was up: a lab that dies at once was
	go func() {
		err := supervise(l.life, func() { started <- nil })
		l.stop(cmp.Or(err, errEnded))
		started <- cmp.Or(err, context.Cause(l.life))
		l.ended <- err
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting the lab: %w", err)
	}
	return l, nil
}

// endWith has the lab end if ctx does, until release is called.
func (l *running) endWith(ctx context.Context) (release func() bool) {
	return context.AfterFunc(ctx, func() { l.stop(context.Cause(ctx)) })
}

// do does something in the lab. Its context ends with ctx, or with the lab.
func (l *running) do(ctx context.Context, what func(context.Context) (*Result, error)) (*Result, error) {
	defer l.endWith(ctx)()
	return what(l.life)
}

// end ends the lab, and adds to err what went wrong with it.
func (l *running) end(err error) error {
	l.stop(nil)
	if e := <-l.ended; e != nil && !errors.Is(e, context.Canceled) && !errors.Is(err, e) {
		err = errors.Join(err, e)
	}
	return err
}
