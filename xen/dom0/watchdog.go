package dom0

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// AllocateTimer implements hypervisor.Watchdog.
func (h *Dom0) AllocateTimer(seconds uint32) (int, error) { return h.watchdog.AllocateTimer(seconds) }

// SetTimer implements hypervisor.Watchdog.
func (h *Dom0) SetTimer(timer int, seconds uint32) error { return h.watchdog.SetTimer(timer, seconds) }

// CrashKernelLoaded implements hypervisor.Watchdog.
func (h *Dom0) CrashKernelLoaded() (bool, error) { return h.watchdog.CrashKernelLoaded() }

// timersRecord is in a file and not in xenstore, because the caller must not wait for xenstored.
const timersRecord = "watchdog"

// StoreTimers implements hypervisor.Watchdog.
func (h *Dom0) StoreTimers(record []byte) error { return h.records.store(timersRecord, record) }

// LoadTimers implements hypervisor.Watchdog.
func (h *Dom0) LoadTimers() ([]byte, error) { return h.records.load(timersRecord) }

// bootRecords is a folder in memory with files that are valid until the host boots.
type bootRecords string

// openBootRecords names the folder after the present boot, in case its parent is on a disk after all.
func openBootRecords(parent string) (bootRecords, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return bootRecords(filepath.Join(parent, "boot-"+strings.TrimSpace(string(boot)))), err
}

func (r bootRecords) path(name string) string { return filepath.Join(string(r), name) }

// store replaces a file atomically.
func (r bootRecords) store(name string, data []byte) error {
	if err := os.MkdirAll(string(r), 0o700); err != nil {
		return err
	}
	part := r.path(name + ".new")
	if err := os.WriteFile(part, data, 0o600); err != nil {
		return err
	}
	return os.Rename(part, r.path(name))
}

// load returns nothing for a file that does not exist.
func (r bootRecords) load(name string) ([]byte, error) {
	data, err := os.ReadFile(r.path(name))
	return data, unlessMissing(err)
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
