package qualify

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"holdfast/reports"
	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// resetLimit is how long a host may keep answering after its reset was ordered.
	resetLimit = 2 * time.Minute
	blockPause = 25 * time.Millisecond
)

// reset follows the partner through a loss of its power.
type reset struct {
	boot    string                    // that is to end
	earlier uint64                    // session.flushed before this step
	ordered atomic.Pointer[time.Time] // nil: not yet, or the pool has refused
	booted  atomic.Bool               // the partner has answered from another boot

	stopped   chan struct{} // until it is closed, session.flushed and the fields below belong to writeBlocks
	silence   error         // why the partner did not answer in the end
	unwritten error         // why it could not write its last block before the reset
}

// overdue reports whether the reset was ordered longer ago than a limit.
func (r *reset) overdue(limit time.Duration) bool {
	at := r.ordered.Load()
	return at != nil && time.Since(*at) > limit
}

// bootRequest asks only for the partner's boot.
func (p *play) bootRequest() *v1.FlushRequest { return &v1.FlushRequest{Run: p.lease, Verify: true} }

// prepareReset waits until the partner may be reset, and notes its boot.
func (p *play) prepareReset(ctx context.Context) error {
	p.Say("waiting until every VM would survive a reset of " + p.Partner)
	if err := retry(ctx, hostLimit, func(ctx context.Context) error { _, err := p.PreviewReset(ctx); return err }); err != nil {
		return p.withoutNames(err)
	}
	return retry(ctx, readyLimit, func(ctx context.Context) error {
		answer, err := p.service.Flush(ctx, connect.NewRequest(p.bootRequest()))
		if err == nil {
			p.reset = &reset{boot: answer.Msg.Boot, earlier: p.flushed, stopped: make(chan struct{})}
		}
		return err
	})
}

var errBootedEarly = errors.New("the host has rebooted by itself during this step")

// orderReset returns at about the time of the reset.
func (p *play) orderReset(ctx context.Context) error {
	var at time.Duration
	err := untilAllowed(ctx, func() error {
		if p.reset.booted.Load() { // no blocks are being written any more
			return errBootedEarly
		}
		at = p.now()
		return p.Config.reset(ctx, p.reset.boot)
	})
	if !isRefused(err) && !errors.Is(err, errBootedEarly) {
		p.losses = append(p.losses, at)
		p.reset.ordered.Store(new(time.Now()))
	}
	return p.withoutNames(err)
}

// writeBlocks has the partner write numbered blocks until it answers from another boot. Silence does not end that: a host that was
// only slow would have time to empty its disks' caches before it loses its power.
func (p *play) writeBlocks(ctx context.Context) {
	r := p.reset
	defer close(r.stopped)
	for last := error(nil); sleep(ctx, blockPause); {
		request := &v1.FlushRequest{Run: p.lease, Number: p.flushed + 1}
		if last != nil { // a host that has come back with a damaged file system may not be able to write
			request = p.bootRequest()
		}
		answer, err := p.service.Flush(ctx, connect.NewRequest(request))
		switch {
		case err != nil && r.overdue(hostLimit):
			r.silence = plain(err)
			return
		case err != nil:
			sleep(ctx, pollInterval/4)
		case answer.Msg.Boot != r.boot:
			r.booted.Store(true)
			return
		case r.overdue(resetLimit):
			return
		case last == nil:
			p.flushed, r.unwritten = p.flushed+1, nil
		default:
			r.unwritten = plain(last)
		}
		last = err
	}
}

// resetOrdered reports whether the partner has been told to reset in this step, or may have been.
func (p *play) resetOrdered() bool { return p.reset != nil && p.reset.ordered.Load() != nil }

// reportReset says in the report that the partner was reset, if it has booted since the order or is still down.
func (p *play) reportReset() {
	if !p.resetOrdered() || !p.reset.booted.Load() && p.latest().partner.GetState() != v1.Member_SILENT {
		return
	}
	p.report.Qualification.Resets = reports.KernelReset
	if p.PowerCycle != nil {
		p.report.Qualification.Resets = reports.PowerCut
	}
}

// awaitHost waits until the partner has booted again, and checks that its disks have the blocks that they reported as durable.
func (p *play) awaitHost(ctx context.Context) {
	p.Say("waiting until " + p.Partner + " has booted")
	switch <-p.reset.stopped; {
	case p.reset.silence != nil:
		p.fail("R9", "%s has not come back after %v: %v", p.Partner, hostLimit, p.reset.silence)
		return
	case !p.reset.booted.Load():
		p.fail("crash", "%s still runs %v after it was to lose its power", p.Partner, resetLimit)
		return
	}
	var lost *connect.Response[v1.FlushResponse]
	if err := retry(ctx, readyLimit, func(ctx context.Context) (err error) {
		lost, err = p.service.Flush(ctx, connect.NewRequest(&v1.FlushRequest{Run: p.lease, Number: p.flushed, Verify: true}))
		return err
	}); err != nil {
		p.fail("R9", "%s has booted, but has not read its blocks %v", p.Partner, err)
		return
	}
	for _, store := range []struct {
		name string
		lost uint32
	}{{"the state folder", lost.Msg.LostInState}, {"disks.folder", lost.Msg.LostInDisks}} {
		if store.lost > 0 {
			p.fail("R4", "the disk that holds %s on %s ignores flushes: it has lost %d flushed blocks. "+
				"Disable its write cache, or use a battery-backed one", store.name, p.Partner, store.lost)
		}
	}
	if p.reset.unwritten != nil && p.PowerCycle != nil { // only a power cut tests them
		p.fail("crash", "%s could not write until its reset, so its disks were not tested: %v", p.Partner, p.reset.unwritten)
	} else if p.flushed == p.reset.earlier {
		p.fail("crash", "%s wrote no block before its reset, so its disks were not tested", p.Partner)
	}
}
