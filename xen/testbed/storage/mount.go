package storage

import (
	"fmt"
	"io/fs"
	"time"

	"holdfast/sim/disk"
)

// ErrRevoked is what every operation of a revoked Mount returns.
var ErrRevoked = fmt.Errorf("the process was killed: %w", fs.ErrClosed)

// Mount is one daemon process's access to the disks. It is a device.Opener.
type Mount struct {
	s       *Storage
	revoked chan struct{}
	paused  bool
}

// Mount returns the access for a new process.
func (s *Storage) Mount() *Mount { return &Mount{s: s, revoked: make(chan struct{})} }

// Revoke makes all operations fail without effect, including those that wait, as if the process had been killed. What it has written stays in the cache.
func (m *Mount) Revoke() {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	if !m.isRevoked() {
		close(m.revoked)
	}
	m.s.changed.Broadcast()
}

// Pause makes all operations wait, or lets them continue.
func (m *Mount) Pause(on bool) {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	m.paused = on
	m.s.changed.Broadcast()
}

func (m *Mount) isRevoked() bool {
	select {
	case <-m.revoked:
		return true
	default:
		return false
	}
}

// cached does an operation that only touches the kernel's memory, with the mutex held.
func (m *Mount) cached(do func() error) error {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	if err := m.await(&disk.Health{}); err != nil {
		return err
	}
	return do()
}

// access does an operation that needs the disk of a VM, or the system disk, after its latency and with the mutex held.
func (m *Mount) access(vm string, latency func(*disk.Health) time.Duration, do func(*disk.Health) error) error {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	health := m.s.healthOf(vm)
	if d := latency(health); d > 0 {
		m.s.mu.Unlock()
		select {
		case <-time.After(d):
		case <-m.revoked:
		}
		m.s.mu.Lock()
	}
	if err := m.await(health); err != nil {
		return err
	}
	return do(health)
}

// await waits while the process is paused or the disk hangs.
func (m *Mount) await(health *disk.Health) error {
	for !m.isRevoked() {
		if !m.paused && !health.Hang {
			return nil
		}
		m.s.changed.Wait()
	}
	return ErrRevoked
}
