package certify

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/reports/history"
	"holdfast/scenarios/script"
	"holdfast/xen/lab"
)

// Series runs scripts one after the other, each on the pool that the one before left redundant. So a script also meets what earlier faults left
// behind, and nobody waits for a new pool. It is for one goroutine.
type Series struct {
	driver insider
	start  func(context.Context, *script.Script, Options) (*running, error)
	say    atomic.Pointer[func(format string, args ...any)] // of the present script; the lab outlives it

	lab  *running // nil: there is none
	left *legacy
}

// legacy is what a script leaves to the next one.
type legacy struct {
	needs   string // see Needs
	home    string // runs the guest
	calm    Calibration
	scripts int // ran on this pool
	// balances are those of a bank at its last read. Other clients write each key first.
	balances []int64
}

// NewSeries returns a series without a lab. The configuration is as for RunAlone.
func NewSeries(c lab.Config, driver string) (*Series, error) {
	d, err := NewDriver(driver)
	if err != nil {
		return nil, err
	}
	inside, is := d.(insider)
	if !is {
		return nil, fmt.Errorf("driver %s has no pool that makes itself whole again; only holdfast has", driver)
	}
	return &Series{driver: inside, start: func(ctx context.Context, s *script.Script, opt Options) (*running, error) {
		return startFor(ctx, c, s, d, opt)
	}}, nil
}

// Needs describes the pool that a script needs. Scripts with the same description can follow each other on one pool.
func Needs(s *script.Script) string {
	needs := fmt.Sprintf("%s %s, witness %t", s.VMs[0].Level, s.VMs[0].Service, s.Witness.Name != "")
	if s.VMs[0].Service == script.ServiceBank {
		needs += fmt.Sprintf(", %d accounts", s.Clients[0].Keys)
	}
	return needs
}

// serves reports whether a script can begin with it. Faults can corrupt only the disk that the guest brought, so the guest has to run there.
func (l *legacy) serves(s *script.Script) bool {
	return l != nil && l.needs == Needs(s) && (l.home == firstHost || !does(s, faults.DiskCorrupt))
}

func does(s *script.Script, kind faults.Kind) bool {
	return slices.ContainsFunc(s.Actions, func(a script.Action) bool { return a.Fault.Kind == kind })
}

// Run is RunAlone for the next script. All scripts have the same guest and pace in their options.
func (q *Series) Run(ctx context.Context, s *script.Script, opt Options) (*Result, error) {
	if err := Supported(s, q.driver, opt); err != nil {
		return nil, err
	}
	say := opt.teller()
	q.say.Store(&say)
	opt.Say = func(format string, args ...any) { (*q.say.Load())(format, args...) }
	if !q.left.serves(s) {
		err := q.Close()
		if err == nil {
			q.lab, err = q.start(ctx, s, opt)
		}
		if err != nil {
			return nil, err
		}
	}
	opt.inherits, opt.bequeaths = q.left, true
	result, err := q.lab.do(ctx, func(ctx context.Context) (*Result, error) { return Run(ctx, s, q.driver, q.lab.client, opt) })
	if err != nil || result.left == nil {
		return result, q.end(err)
	}
	q.left = result.left
	return result, nil
}

// Close ends the lab, if there is one.
func (q *Series) Close() error { return q.end(nil) }

func (q *Series) end(err error) error {
	if q.lab != nil {
		err = q.lab.end(err)
	}
	q.lab, q.left = nil, nil
	return err
}

// inherit takes the pool as the script before left it. That one's faults must not count towards taking something out of service.
func (r *run) inherit(ctx context.Context, l *legacy) error {
	r.setPace(l.calm)
	r.note("this is script %d on the same pool; its host %s is the lab's %s", l.scripts+1, r.name(l.home), l.home)
	if err := r.driver.(insider).Submit(ctx, r.pool, &faults.Fault{Kind: faults.ClearFaults}); err != nil {
		return fmt.Errorf("the pool of the script before takes no order: %w", err)
	}
	return nil
}

// legacy returns what the run leaves; nil: nothing with which another script could be judged.
func (r *run) legacy(outcome reports.Outcome, h *history.History) *legacy {
	if does(r.script, faults.Maintain) {
		return nil // a pool is redundant with a host in maintenance too, and moves the guest away from there
	}
	if r.converged < 0 || !r.readBack || len(r.ends) != 1 || outcome != reports.Pass && outcome != reports.Liveness {
		return nil
	}
	l := &legacy{needs: Needs(r.script), home: r.ends[0], calm: r.calm, scripts: 1}
	if h.Model == history.Bank {
		l.balances = h.Operations[len(h.Operations)-1].Values
	}
	if before := r.opt.inherits; before != nil {
		l.scripts += before.scripts
	}
	return l
}
