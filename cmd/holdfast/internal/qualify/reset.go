package qualify

import (
	"context"
	"errors"
	"slices"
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
	boot    string // that is to end
	begun   atomic.Bool
	earlier uint64        // session.flushed before this step
	stopped chan struct{} // until it is closed, session.flushed belongs to writeBlocks
}

// writeBlocks has the partner write numbered blocks until it fails to answer after the reset has begun.
func (p *play) writeBlocks(ctx context.Context) {
	defer close(p.reset.stopped)
	for sleep(ctx, blockPause) {
		_, err := p.service.Flush(ctx, connect.NewRequest(&v1.FlushRequest{Run: p.lease, Number: p.flushed + 1}))
		switch {
		case err == nil:
			p.flushed++
		case p.reset.begun.Load() && slices.ContainsFunc(p.seen(), p.reset.struck):
			return
		default:
			sleep(ctx, pollInterval/4)
		}
	}
}

// struck reports whether a status shows the reset.
func (r *reset) struck(s sight) bool {
	return s.partner.GetState() == v1.Member_SILENT || s.partner.GetBoot() != "" && s.partner.GetBoot() != r.boot
}

// reportReset says in the report that the partner was reset, if the status has shown that.
func (p *play) reportReset() {
	if p.reset == nil || !p.reset.begun.Load() || !slices.ContainsFunc(p.seen(), p.reset.struck) {
		return
	}
	p.report.Qualification.Resets = reports.KernelReset
	if p.PowerCycle != nil {
		p.report.Qualification.Resets = reports.PowerCut
	}
}

// awaitHost waits until the partner has booted again, and checks that its disks have the blocks that they reported as durable.
func (p *play) awaitHost(ctx context.Context) {
	select {
	case <-p.reset.stopped:
	case <-time.After(resetLimit):
		p.fail("crash", "%s still runs %v after it was to lose its power", p.Partner, resetLimit)
		return
	}
	p.Say("waiting until " + p.Partner + " has booted")
	var lost *connect.Response[v1.FlushResponse]
	err := retry(ctx, hostLimit, func(ctx context.Context) (err error) {
		lost, err = p.service.Flush(ctx, connect.NewRequest(&v1.FlushRequest{Run: p.lease, Number: p.flushed, Verify: true}))
		return err
	})
	if err != nil {
		p.fail("R9", "%s has not come back %v", p.Partner, err)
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
	if p.flushed == p.reset.earlier {
		p.fail("crash", "%s wrote no block before its reset, so its disks were not tested", p.Partner)
	}
	if retry(ctx, resetLimit, func(ctx context.Context) error {
		_, _ = p.PreviewReset(ctx) // this brings the host's boot in the status up to date
		if s, _ := p.look(ctx); s.partner.GetBoot() == "" || s.partner.GetBoot() == p.reset.boot {
			return errors.New("the same boot")
		}
		return nil
	}) != nil {
		p.fail("crash", "%s was unreachable for a while, but has not booted", p.Partner)
	}
}
