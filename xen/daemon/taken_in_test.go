package daemon_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// slow opens files of copies late.
type slow struct{ device.Opener }

func (s slow) Create(path string, size int64) (device.Device, error) {
	time.Sleep(time.Second)
	return s.Opener.Create(path, size)
}

// TestRestartWhileTakenIn: a guest that runs is taken in, and its daemon restarts before it has made its copy ready. The guest goes on, and is not booted.
func TestRestartWhileTakenIn(t *testing.T) { daemontest.Virtual(t, testRestartWhileTakenIn) }

func testRestartWhileTakenIn(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Stop()
	p.A.Devices = slow{device.System}
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	p.A.ProtectDisk("db", "ha", 1<<20)
	before, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	p.A.Stop()
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_REDUNDANT })
	after, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	require.Greater(t, after, before)
}
