package storage

import "syscall"

// Vanish makes the probes of the disk for copies fail, or ends that. Other errors hit only the blocks of copies, and show when
// those are used.
func (s *Storage) Vanish(gone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vanished = gone
}

// Probe stands for a flushed write to the folder State or Copies. It waits while that disk hangs.
func (m *Mount) Probe(folder string) error {
	s := m.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if folder == s.State() {
		return m.await(s.healthOf(System))
	}
	if s.vanished {
		return syscall.EIO
	}
	return m.await(&s.others)
}
