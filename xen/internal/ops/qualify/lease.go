package qualify

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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
	s.files.Lock()
	defer s.files.Unlock()
	err := s.removeProbes(ctx)
	if err == nil {
		err = s.removeFiles()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease = lease{ended: s.lease.run}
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
	if s.held() {
		return nil
	}
	probes, err := s.probes()
	if err != nil {
		return err
	}
	if len(probes) == 0 {
		return s.removeFiles()
	}
	ctx, cancel := context.WithTimeout(s.node.Context(), slowCall)
	defer cancel()
	for _, p := range probes {
		if p.primary && p.removable { // else each attempt would be recorded as refused
			err = errors.Join(err, s.removeProbe(ctx, p.name))
		}
	}
	return err
}

// folder is where the guest's kernel and initial RAM file system are. It must have the same path on both hosts, and survive a reset.
func (s *Service) folder() string { return filepath.Join(s.cfg.State, "qualify") }

// removeFiles removes the folder last, and looks at the folder for disks only while that exists: its storage may hang.
func (s *Service) removeFiles() error {
	if _, err := os.Lstat(s.folder()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Lstat(s.stateBlocks()); err == nil {
		if err := s.cfg.Mounted(); err != nil {
			return err
		}
	}
	if s.cfg.Disks != "" {
		if err := os.Remove(s.disksBlocks()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.RemoveAll(s.folder())
}
