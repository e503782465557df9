package machine

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast/xen/dom0/qmp"
)

// State is a saved machine that any host of any lab can continue.
type State struct {
	// Path of the file.
	Path string
	// Disks is a folder with the content of the machine's disks at that instant, by the disks' names. It is empty when
	// they may have any content, because the host had read nothing of them.
	Disks string
}

// ErrState is returned for a state that the emulator does not continue.
var ErrState = errors.New("the saved machine cannot go on")

// StateKey names the state of a machine like c: by the emulator's version, the hardware, and what it boots, for which
// image stands. A state of another key cannot be continued.
func StateKey(ctx context.Context, c Config, image string) (string, error) {
	program, err := c.Program()
	if err != nil {
		return "", err
	}
	version, err := Version(ctx, program)
	if err != nil {
		return "", err
	}
	xen, kernel := c.options()
	sum := sha256.New()
	for _, text := range append(c.hardware(), version, image, xen, kernel) {
		fmt.Fprintf(sum, "%q\n", text)
	}
	return hex.EncodeToString(sum.Sum(nil)[:8]), nil
}

// Save writes the machine's state to a file, whole or not at all, and stops the machine for it. It stands still
// afterwards.
func (m *Machine) Save(ctx context.Context, path string) error {
	f, err := os.CreateTemp(filepath.Dir(path), "saving-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if err := m.stopOutsideGuests(ctx); err != nil {
		return err
	}
	pipe, stored, err := qmp.Drain(f)
	if err != nil {
		return err
	}
	if err := m.qmp.SendPipe(ctx, "state", pipe); err != nil {
		return err
	}
	// The state goes to a file, not to a slow network: no limit.
	if err := m.qmp.Do(ctx, "migrate-set-parameters", map[string]any{"max-bandwidth": int64(1) << 40}, nil); err != nil {
		return err
	}
	if err := m.qmp.Do(ctx, "migrate", map[string]any{"uri": "fd:state"}, nil); err != nil {
		return err
	}
	if err := m.stored(ctx, stored); err != nil {
		return fmt.Errorf("saving the state of %s: %w", m.config.Name, err)
	}
	if err := f.Close(); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// inXen is how QEMU prints the instruction pointer of a processor that runs the hypervisor's own code, as an idle one does.
const inXen = "RIP=ffff82d0"

// stopOutsideGuests stops the machine while no processor runs a guest of Xen's. QEMU would save that without a complaint, and refuse it later.
func (m *Machine) stopOutsideGuests(ctx context.Context) error {
	for {
		if err := m.Freeze(ctx); err != nil || m.config.witness() {
			return err
		}
		var registers string
		err := m.qmp.Do(ctx, "human-monitor-command", map[string]any{"command-line": "info registers -a"}, &registers)
		if err != nil || strings.Count(registers, inXen) == m.config.processors() {
			return err
		}
		if err := m.Thaw(ctx); err != nil {
			return err
		}
		select {
		case <-time.After(migrationPoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// stored waits until the machine's state has left it, and is where the channel says that it is.
func (m *Machine) stored(ctx context.Context, stored <-chan error) error {
	if err := m.migrated(ctx); err != nil {
		select {
		case why := <-stored: // perhaps the disk is full
			return errors.Join(why, err)
		default:
			return err
		}
	}
	select {
	case err := <-stored:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// migrationPoll is how often QEMU is asked how far it is: it has no event for it by default.
const migrationPoll = 20 * time.Millisecond

// migrated waits until a migration out of or into the machine has ended.
func (m *Machine) migrated(ctx context.Context) error {
	tick := time.NewTicker(migrationPoll)
	defer tick.Stop()
	for {
		var status struct {
			Status string `json:"status"`
			Error  string `json:"error-desc"`
		}
		if err := m.qmp.Do(ctx, "query-migrate", nil, &status); err != nil {
			return m.orGone(ctx, err)
		}
		switch status.Status {
		case "completed":
			return nil
		case "failed", "cancelled":
			return errors.New(strings.TrimSpace("QEMU says " + status.Status + " " + status.Error))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.ended:
			return m.gone()
		}
	}
}
