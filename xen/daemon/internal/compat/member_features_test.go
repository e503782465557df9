package compat

// This file is compiled with member_test.go in the source tree of the latest release, but not in those of earlier ones.

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"holdfast/xen/daemon"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/memory"
	"holdfast/xen/member"
)

// backupFolder is a destination of scheduled backups, and its folder in a host's state folder.
const backupFolder = "vault"

func init() {
	addFeatures = func(cfg *daemon.Config, s *setup) {
		cfg.Clock = func() time.Time { return time.Now().Add(-s.ClockBehind) }
		if host, isHost := cfg.Hypervisor.(*memory.Host); isHost {
			cfg.Hypervisor = &sanHost{Host: host, writers: map[string]bool{}}
			cfg.Backups = member.Destinations{backupFolder: {Folder: filepath.Join(workDir, backupFolder)}}
		}
	}
}

// sanHost lets the pool have a VM on shared storage. Every path is a LUN without data, and the watchdog never resets the host.
type sanHost struct {
	*memory.Host

	mu      sync.Mutex
	writers map[string]bool
	timers  [hypervisor.WatchdogTimers]uint32
}

func (*sanHost) IdentifyDisk(path string) (hypervisor.DiskIdentity, error) {
	return hypervisor.DiskIdentity{Size: 1 << 20, ID: "uuid of " + path, Backing: "wwid of " + path}, nil
}

func (*sanHost) ProbeDisk(string) error           { return nil }
func (*sanHost) InvalidateDisk(string) error      { return nil }
func (*sanHost) CrashKernelLoaded() (bool, error) { return false, nil }

// Each start of a member is a boot of its host, which no record of timers outlasts.
func (*sanHost) StoreTimers([]byte) error    { return nil }
func (*sanHost) LoadTimers() ([]byte, error) { return nil, nil }

func (h *sanHost) TrackWriter(guest string, _ hypervisor.Domain, _ []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writers[guest] = true
	return nil
}

func (h *sanHost) UntrackWriter(guest string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.writers, guest)
	return nil
}

func (h *sanHost) Writers() ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.writers)), nil
}

func (h *sanHost) Fence(_ context.Context, guest string) error { return h.UntrackWriter(guest) }

func (h *sanHost) AllocateTimer(seconds uint32) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	free := slices.Index(h.timers[:], 0)
	if free < 0 {
		return 0, hypervisor.ErrNoTimer
	}
	h.timers[free] = seconds
	return free + 1, nil
}

func (h *sanHost) SetTimer(timer int, seconds uint32) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timers[timer-1] = seconds
	return nil
}
