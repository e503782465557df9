package daemon_test

import (
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// failingSystemDisk fails only the probes. On a disk that fails altogether, the daemon would end before the test has seen its report.
type failingSystemDisk struct {
	device.Opener
	copies string
	fails  atomic.Bool
}

func (d *failingSystemDisk) Probe(folder string) error {
	if d.fails.Load() && folder != d.copies {
		return syscall.EIO
	}
	return nil
}

func TestFailingSystemDiskEndsRedundancy(t *testing.T) {
	t.Parallel()
	p := daemontest.Start(t)
	disk := &failingSystemDisk{Opener: device.System, copies: filepath.Dir(p.B.Copies("db"))}
	restartWith(p.B, func() { p.B.Devices, p.B.Hooks.ProbeDisks = disk, 200*time.Millisecond })
	healthy := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 }
	p.A.Await(healthy)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.W.Await(healthy)

	disk.fails.Store(true)
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		require.Contains(t, m.AwaitToDo("SYSTEM_DISK_FAILED", "", "b").Text, "input/output error")
		require.False(t, m.Status().Redundant)
	}

	disk.fails.Store(false)
	p.W.Await(healthy)
}
