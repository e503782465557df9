package sharedstorage

import (
	"fmt"

	"holdfast/xen/hypervisor"
)

// Inspect reports whether this member is fit for a guest with disks at some paths. It is not for the loop.
func (h *Host) Inspect(guest string, paths []string) *hypervisor.SharedReport {
	r := &hypervisor.SharedReport{}
	if err := h.checkPatience(); err != nil {
		r.TooSlow = err.Error()
	}
	if err := h.inspect(guest, paths, r); err != nil {
		r.Unfit, r.Disks = err.Error(), nil
	}
	return r
}

func (h *Host) inspect(guest string, paths []string, r *hypervisor.SharedReport) error {
	if err := h.checkWatchdog(); err != nil {
		return err
	}
	domain, err := h.cfg.Hypervisor.Find(guest)
	if err != nil {
		return err
	}
	r.Runs = domain != nil
	for _, path := range paths {
		id, err := h.storage.IdentifyDisk(path)
		if err == nil && !id.Local {
			err = h.storage.ProbeDisk(path)
		}
		if err != nil {
			return fmt.Errorf("it cannot read a disk: %w", err)
		}
		r.Disks = append(r.Disks, id)
	}
	return nil
}

// checkWatchdog returns why this host could not fence itself. It is not for the loop.
func (h *Host) checkWatchdog() (err error) {
	if stopping := h.node.Do(func() { err = h.watchdog.check() }); stopping != nil {
		return stopping
	}
	return err
}

// check returns why this host should not be a home of a VM on shared storage.
func (h *Host) check() error {
	if err := h.watchdog.check(); err != nil {
		return err
	}
	return h.checkPatience()
}

// checkPatience returns an error if the loss of the log's leader could get healthy hosts reset. A lease has three quarters of its time
// left at least, in which this member has to notice the loss, and an election and a renewal have to follow. The pool's failure
// detection time can only shorten the configured one. It may be called from any goroutine.
func (h *Host) checkPatience() error {
	c := h.node.Settings()
	if most := c.Lease.Timeout * 2 / 5; c.Timing.SuspectAfter > most {
		return fmt.Errorf("it takes %v to detect a failure, and the lease allows %v. Lower patience in its holdfast.toml", c.Timing.SuspectAfter, most)
	}
	return nil
}
