package daemon_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// worn has a disk that cannot read one place, if that is spoilt, until somebody writes there.
type worn struct {
	device.Opener
	path   string
	spoilt atomic.Int64 // 0: none is
}

type wornData struct {
	device.Device
	worn *worn
}

func (w *worn) Open(path string, size int64) (device.Device, error) {
	d, err := w.Opener.Open(path, size)
	if err == nil && path == w.path {
		d = wornData{d, w}
	}
	return d, err
}

func (w *worn) Create(path string, size int64) (device.Device, error) {
	d, err := w.Opener.Create(path, size)
	if err == nil && path == w.path {
		d = wornData{d, w}
	}
	return d, err
}

func (d wornData) ReadAt(b []byte, at int64) (int, error) {
	if bad := d.worn.spoilt.Load(); bad != 0 && at <= bad && bad < at+int64(len(b)) {
		return 0, unix.EIO
	}
	return d.Device.ReadAt(b, at)
}

func (d wornData) WriteAt(b []byte, at int64) (int, error) {
	if bad := d.worn.spoilt.Load(); at <= bad && bad < at+int64(len(b)) {
		d.worn.spoilt.Store(0)
	}
	return d.Device.WriteAt(b, at)
}

// TestUnreadableBlockIsNoObstacle: a block is wrong on the only copy, or its device cannot read it. The VM gets a second one all the same, and nobody takes the
// block for right, on either host, until the guest writes it anew.
func TestUnreadableBlockIsNoObstacle(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		for _, fails := range []bool{false, true} {
			daemontest.RunVirtual(t, fmt.Sprintf("%s %t", level, fails), func(t *testing.T) {
				copyUnreadable(t, level, fails)
			})
		}
	}
}

func copyUnreadable(t *testing.T, level string, fails bool) {
	p := daemontest.Start(t)
	w := &worn{Opener: device.System, path: p.A.Image("db")}
	p.A.Stop()
	p.A.Devices = w
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	p.A.ProtectDisk("db", level, 1<<20)
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.A.Await(redundant)
	p.B.PowerOff()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
	c, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	written := bytes.Repeat([]byte("it was so. "), 100_000)[:1<<20]
	require.NoError(t, c.Write(0, written))
	require.NoError(t, c.Flush())
	if fails {
		w.spoilt.Store(70_000)
	} else {
		change(t, p.A.Image("db"), 70_000)
	}
	read := make([]byte, 4096)
	require.Error(t, c.Read(17*4096, read))
	p.B.PowerOn()
	p.A.Await(redundant)
	named := func(s *v1.StatusResponse) bool {
		return daemontest.FindToDo(s, "CORRUPT_SECTORS", "db", "") != nil
	}
	require.Contains(t, p.A.AwaitToDo("CORRUPT_SECTORS", "db", "").Text, "sectors 136 to 143 of db")
	for range 3 {
		require.Error(t, c.Read(17*4096, read))
	}
	require.NoError(t, c.Write(0, written[:4096]))
	told := toldBy(t, p.A)
	require.Zero(t, told["redirected b"]+told["promoted b"], "nothing fails over for a block that is nowhere: %v", told)
	require.Equal(t, "a", p.A.Status().Vms[0].RunsOn)

	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
	p.B.Await(named)
	c, err = daemontest.DialDisk(p.B.Disk("db"))
	require.NoError(t, err)
	require.Error(t, c.Read(17*4096, read))
	for _, at := range []int64{0, 16 * 4096, 18 * 4096} {
		require.NoError(t, c.Read(at, read))
		require.Equal(t, written[at:at+4096], read)
	}
	require.NoError(t, c.Write(17*4096, read))
	require.NoError(t, c.Read(17*4096, read))
	p.B.Await(func(s *v1.StatusResponse) bool { return !named(s) })
}
