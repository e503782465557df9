package dom0

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// AllocateTimer implements hypervisor.Watchdog.
func (h *Dom0) AllocateTimer(seconds uint32) (int, error) { return h.watchdog.AllocateTimer(seconds) }

// SetTimer implements hypervisor.Watchdog.
func (h *Dom0) SetTimer(timer int, seconds uint32) error { return h.watchdog.SetTimer(timer, seconds) }

// CrashKernelLoaded implements hypervisor.Watchdog.
func (h *Dom0) CrashKernelLoaded() (bool, error) { return h.watchdog.CrashKernelLoaded() }

// HangTimeout implements hypervisor.Watchdog.
func (h *Dom0) HangTimeout() (time.Duration, error) {
	commandLine, err := h.watchdog.CommandLine()
	return nmiWatchdogTimeout(commandLine), err
}

// nmiWatchdogTimeout returns the timeout that Xen's command line gives its NMI watchdog, or 0 if that is off. As in Xen's nmi.c, both
// options switch it on or off, and the last one counts.
func nmiWatchdogTimeout(commandLine string) time.Duration {
	on, seconds := false, uint64(5)
	for option := range strings.FieldsSeq(commandLine) {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "watchdog":
			on = slices.Contains([]string{"", "1", "yes", "on", "true", "enable", "force"}, value)
		case "no-watchdog":
			on = false
		case "watchdog_timeout":
			seconds, _ = strconv.ParseUint(value, 0, 32) // what is no number switches it off
			on = seconds != 0
		}
	}
	if !on {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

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
