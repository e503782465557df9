package daemon_test

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

// The guest is idle, so only the sensor can find that the disk is gone.
func TestDiskForCopiesVanishesAndReturns(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		t.Run(level+" on the primary", func(t *testing.T) { loseDiskForCopies(t, level, "a") })
		t.Run(level+" on the secondary", func(t *testing.T) { loseDiskForCopies(t, level, "b") })
	}
}

// loseDiskForCopies runs in real time, and so not in parallel: under the race detector, one busy processor is too little for four pools.
func loseDiskForCopies(t *testing.T, level, name string) {
	p := daemontest.Start(t)
	hosts := map[string]*daemontest.Member{"a": p.A, "b": p.B}
	host := hosts[name]
	host.Stop()
	disk := tools.MountDisk(t, "xfs", filepath.Dir(host.Copies("db")))
	defer host.Stop()
	host.Hooks.ProbeDisks = 200 * time.Millisecond
	host.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	p.A.ProtectDisk("db", level, 1<<20)
	defer func() {
		if t.Failed() {
			t.Log(host.Status().GetToDo())
		}
	}()
	awaitRedundant := func() {
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 && len(s.ToDo) == 0 })
	}
	written := make([]byte, 1<<20)
	write := func(block int) {
		data := bytes.Repeat([]byte{byte(block)}, 4096)
		copy(written[block*4096:], data)
		c, err := daemontest.DialDisk(hosts[p.W.Status().Vms[0].RunsOn].Disk("db"))
		require.NoError(t, err)
		defer c.Close()
		require.NoError(t, c.Write(int64(block)*4096, data))
		require.NoError(t, c.Flush())
	}
	equal := func() bool {
		return equals(t, p.A.Image("db"), written) && equals(t, filepath.Join(p.B.Copies("db"), "data"), written)
	}
	awaitRedundant()
	write(1)
	require.Eventually(t, equal, time.Minute, 10*time.Millisecond)

	disk.Vanish()
	require.Contains(t, p.W.AwaitToDo("COPIES_DISK_FAILED", "", name).Text, disk.Device)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
	write(2)
	require.Contains(t, p.W.AwaitToDo("COPY_UNUSABLE", "db", name).Text, "because the disk for copies there does not work")
	disk.Return()
	awaitRedundant()
	write(3)
	require.Eventually(t, equal, time.Minute, 10*time.Millisecond)
	require.Equal(t, 1, toldBy(t, host)["mounted-again "+name])
}
