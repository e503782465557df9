package qualify

import (
	"context"
	"errors"
	"time"
)

const (
	// leaseTime is also what a daemon that starts allows a run, which may have reset its host.
	leaseTime = time.Minute
	// cleanUpInterval is how often a host without a lease looks for what is left.
	cleanUpInterval = 15 * time.Second
)

// lease is a run's claim on this host.
type lease struct {
	run   string // empty: any run may take it
	until time.Time
	ended string // the last run that gave it up; a renewal of that one may still be on its way
}

func (s *Service) hold(run string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch l := &s.lease; {
	case s.cfg.Hypervisor == nil:
		return errors.New("it runs no VMs")
	case run == l.ended:
		return errors.New("this run has ended")
	case l.run != "" && l.run != run && time.Now().Before(l.until):
		return errors.New("another qualification is running. If that one was killed, try again in a minute")
	}
	s.lease.run, s.lease.until = run, time.Now().Add(leaseTime)
	return nil
}

func (s *Service) held() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.lease.until)
}

func (s *Service) release(ctx context.Context, _ *none) (*none, error) {
	s.mu.Lock()
	run := s.lease.run
	s.mu.Unlock()
	s.files.Lock()
	defer s.files.Unlock()
	err := s.removeProbes(ctx)
	if err == nil {
		err = s.removeFiles(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.ended = run; s.lease.run == run { // else the removal has outlasted the lease, and the next run has it
		s.lease = lease{ended: run}
	}
	return &none{}, err
}

// Run cleans up after runs that did not end, until the node ends.
func (s *Service) Run() {
	for s.cfg.Hypervisor != nil && s.node.Sleep(cleanUpInterval) {
		if err := s.cleanUp(); err != nil {
			s.node.Log().Debug("cannot clean up after a qualification yet", "error", err)
		}
	}
}

func (s *Service) cleanUp() error {
	s.files.Lock()
	defer s.files.Unlock()
	probes, err := s.probes()
	for _, p := range probes {
		if !s.has(markerPrefix + p.name) { // the pool has put a copy on this host, which is not one of the run's
			err = errors.Join(err, s.writeMarker(p.name))
		}
	}
	if err != nil || s.held() {
		return err
	}
	ctx, cancel := context.WithTimeout(s.node.Context(), slowCall)
	defer cancel()
	if len(probes) == 0 {
		return s.removeFiles(ctx)
	}
	for _, p := range probes {
		// A host without the kernel never had the lease, so it cannot tell that the run has ended.
		responsible := p.primary || p.orphan && s.has(kernelFile)
		if responsible && p.removable { // else each attempt would be recorded as refused
			err = errors.Join(err, s.removeProbe(ctx, p.name))
		}
	}
	return err
}
