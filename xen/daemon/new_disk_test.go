package daemon_test

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

// The test does what the helper does: it detaches the dead file system, and mounts an empty one in its place.
func TestDiskForCopiesIsReplacedByAnEmptyOne(t *testing.T) {
	t.Run("on the primary", func(t *testing.T) { replaceDiskForCopies(t, "b") })
	t.Run("on the secondary", func(t *testing.T) { replaceDiskForCopies(t, "a") })
}

// replaceDiskForCopies replaces that of b, which has the data of its copy there.
func replaceDiskForCopies(t *testing.T, primary string) {
	p := daemontest.Start(t)
	hosts := map[string]*daemontest.Member{"a": p.A, "b": p.B}
	host := p.B
	host.Stop()
	folder := filepath.Dir(host.Copies("db"))
	disk := tools.MountDisk(t, "xfs", folder)
	defer host.Stop()
	host.Hooks.ProbeDisks = 200 * time.Millisecond
	host.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	p.A.ProtectDisk("db", "ha", 1<<20)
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
	awaitRedundant()
	submit(t, p.W, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db", To: primary}}})
	awaitRedundant()
	write(1)

	disk.Vanish()
	p.W.AwaitToDo("COPIES_DISK_FAILED", "", "b")
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
	write(2)
	_ = exec.Command("umount", "--lazy", folder).Run() // the daemon may have done that
	tools.MountDisk(t, "xfs", folder)
	awaitRedundant()
	write(3)
	require.Eventually(t, func() bool {
		return equals(t, p.A.Image("db"), written) && equals(t, filepath.Join(p.B.Copies("db"), "data"), written)
	}, time.Minute, 10*time.Millisecond)
}
