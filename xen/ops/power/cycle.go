package power

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/xen/base/atomicfile"
)

// A host that has booted again shows that the power is back, unless the pool has only rebooted it. So a power-down does not follow
// the hosts' boots, but their power cycles: a boot, with all that follow from reboots which the pool has ordered.

const (
	// cycleFile is in the state folder of a host that the pool has rebooted.
	cycleFile = "power-cycle.json"
	// cycleFormat is the version of its content.
	cycleFormat = 1
	// rebootTime is how long after the order a boot counts as that reboot. Large servers test their memory for many minutes.
	rebootTime = 30 * time.Minute
)

// storedCycle is the content of cycleFile.
type storedCycle struct {
	Format   int       `json:"format"`
	ID       string    `json:"id"`                // the first boot of the power cycle
	Boot     string    `json:"boot"`              // its latest one
	RebootAt time.Time `json:"rebootAt,omitzero"` // when the pool ordered the end of that
}

func awaitsReboot(orderedAt time.Time) bool {
	return !orderedAt.IsZero() && time.Since(orderedAt) < rebootTime
}

// powerCycle is this host's. Its methods are safe for concurrent use.
type powerCycle struct {
	id, boot, path string

	mu       sync.Mutex
	rebootAt time.Time
}

// openCycle returns a power cycle even with an error. One that begins with this boot errs towards starting the VMs.
func openCycle(state, boot string) (*powerCycle, error) {
	c := &powerCycle{id: boot, boot: boot, path: filepath.Join(state, cycleFile)}
	content, err := os.ReadFile(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	} else if err != nil {
		return c, err
	}
	var stored storedCycle
	switch err := json.Unmarshal(content, &stored); {
	case err != nil:
		return c, fmt.Errorf("%s: %w", c.path, err)
	case stored.Format != cycleFormat:
		return c, fmt.Errorf("%s has the unknown format %d", c.path, stored.Format)
	case stored.Boot == boot:
		c.id, c.rebootAt = stored.ID, stored.RebootAt
	case awaitsReboot(stored.RebootAt):
		c.id = stored.ID
		return c, c.setRebootAt(time.Time{}) // the order accounts for one boot only
	}
	return c, nil
}

func (c *powerCycle) setRebootAt(at time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	content, err := json.Marshal(storedCycle{Format: cycleFormat, ID: c.id, Boot: c.boot, RebootAt: at})
	if err != nil {
		return err
	}
	c.rebootAt = at
	return atomicfile.Write(c.path, content)
}

// rebooting reports whether the next boot would continue the power cycle.
func (c *powerCycle) rebooting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return awaitsReboot(c.rebootAt)
}

// Reboot calls reboot, which has to reboot this host or fail, so that no power-down takes the next boot for the return of the power.
func (c *Controller) Reboot(reboot func() error) error {
	// A host whose system disk has failed may need its reboot all the more.
	if err := c.cycle.setRebootAt(time.Now()); err != nil {
		c.node.Log().Warn("cannot record the reboot, which may end a power-down", "error", err)
	}
	err := reboot()
	if err != nil {
		_ = c.cycle.setRebootAt(time.Time{}) // or else the order expires
	}
	return err
}
