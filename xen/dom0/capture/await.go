package capture

import (
	"context"
	"fmt"
	"time"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// looks are how long it is waited between two of them: from first on twice as long each time, up to last.
type looks struct{ first, last time.Duration }

var (
	// oftenLooks are for a guest that is suspended without its help: mostly it stands at once, and nobody says so.
	oftenLooks = looks{50 * time.Microsecond, 5 * time.Millisecond}
	// rareLooks are for one that suspends itself: the hypervisor says so. Where guest and dom0 share a processor, each look keeps the guest from it.
	rareLooks = looks{10 * time.Millisecond, 200 * time.Millisecond}
)

// await returns when a guest that is to suspend stands still. ErrStands says that it may still do so: ctx ended, or well failed, which
// is asked at each look. A word on hurry brings the next look forward.
func await(ctx context.Context, x processors, d hypercall.Domain, hurry <-chan struct{}, look looks, well func() error) error {
	for pause := look.first; ; pause = min(2*pause, look.last) {
		if err := well(); err != nil {
			return fmt.Errorf("domain %d: %w: %w", d, hypervisor.ErrStands, err)
		}
		info, err := x.Info(d)
		switch {
		case err != nil:
			return err
		case info.Shutdown && info.Reason == hypercall.Suspended:
			return nil
		case info.Shutdown:
			return fmt.Errorf("domain %d: it shut down instead of suspending", d)
		}
		select {
		case <-hurry:
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("domain %d: %w: %w", d, hypervisor.ErrStands, context.Cause(ctx))
		}
	}
}
