package sharedstorage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/xen/base/iolock"
	"holdfast/xen/core/events"
)

// marker is a file that exists while the watchdog runs, and has the ID of the boot. Xen does not tell why the machine has restarted, so
// this is all that operators can be told afterwards. No decision depends on it. Its methods are not for the loop.
type marker struct {
	path, boot string

	mu             iolock.Mutex
	exists, closed bool
}

// openMarker reports a boot that ended while the watchdog was running.
func (h *Host) openMarker() {
	m := &h.marker
	m.path, m.boot = filepath.Join(h.cfg.State, "watchdog"), h.cfg.Boot
	boot, err := os.ReadFile(m.path)
	if m.exists = err == nil; !m.exists || string(boot) == m.boot {
		return
	}
	h.report(m.set(false))
	h.node.Soon(func() {
		h.cfg.Events.Say(events.WatchdogWasRunning, "", h.node.SelfName())
	})
}

func (m *marker) set(running bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if running == m.exists || m.closed {
		return nil
	}
	err := m.write(running)
	if err == nil {
		m.exists = running
	}
	return err
}

func (m *marker) write(running bool) error {
	if !running {
		if err := os.Remove(m.path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	f, err := os.OpenFile(m.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(m.boot)
	return errors.Join(err, f.Sync(), f.Close())
}

// close removes the file if the watchdog has stopped, and leaves it to the next daemon from then on.
func (m *marker) close(running bool) {
	if !running {
		_ = m.set(false) // at worst the next boot has an event too many
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
}
