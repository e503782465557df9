package capture

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
)

// Dirty returns how many pages have changed since the last Changed or Take. Like Pause and Unpause, it may be called from a second goroutine.
func (g *Guest) Dirty() (int, error) { return g.xen.Dirty(g.domain) }

// Usage implements hypervisor.Meter.
func (g *Guest) Usage() (cpu time.Duration, runnable bool, err error) { return g.xen.Usage(g.domain) }

// KeepLog implements hypervisor.Meter.
func (g *Guest) KeepLog(keep func(pages int, may bool) bool) { g.keepLog = keep }

// Pause stops the guest's processors. Unlike a scheduler cap, that works under every scheduler and leaves the administrator's settings alone.
func (g *Guest) Pause() error { return g.xen.Pause(g.domain) }

// Unpause undoes one Pause.
func (g *Guest) Unpause() error { return unpause(g.xen, g.domain) }

func unpause(x *hypercall.Xen, d hypercall.Domain) error {
	err := x.Unpause(d)
	if errors.Is(err, unix.EINVAL) { // somebody else has unpaused it
		return nil
	}
	return err
}
