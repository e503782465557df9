package daemon_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// meteredDevices counts the bytes that are written to the data file of a copy.
type meteredDevices struct {
	device.Opener
	written *atomic.Int64
}

type meteredDevice struct {
	device.Device
	written *atomic.Int64
}

func (o meteredDevices) Create(path string, size int64) (device.Device, error) {
	d, err := o.Opener.Create(path, size)
	if err == nil && filepath.Base(path) == "data" {
		d = meteredDevice{d, o.written}
	}
	return d, err
}

func (d meteredDevice) WriteAt(b []byte, at int64) (int, error) {
	d.written.Add(int64(len(b)))
	return d.Device.WriteAt(b, at)
}

func TestInterruptedFirstCopyContinues(t *testing.T) {
	for name, stopped := range map[string]func(*daemontest.Pool) *daemontest.Member{
		"source": func(p *daemontest.Pool) *daemontest.Member { return p.A },
		"target": func(p *daemontest.Pool) *daemontest.Member { return p.B },
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) { testInterruptedFirstCopyContinues(t, stopped) })
	}
}

func testInterruptedFirstCopyContinues(t *testing.T, stopped func(*daemontest.Pool) *daemontest.Member) {
	const size, kibPerSecond = 8 << 20, 2 << 10
	p := daemontest.Start(t)
	var written atomic.Int64
	p.B.Stop()
	p.B.Devices = meteredDevices{device.System, &written}
	p.B.Start()
	p.LimitLinks(kibPerSecond)

	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	require.NoError(t, os.WriteFile(p.A.Image("db"), content, 0o600))
	p.A.Settings = "disk = [ '" + p.A.Image("db") + ",raw,xvda,rw' ]\n"
	p.A.Protect("db", "ha")
	require.Eventually(t, func() bool { return written.Load() >= size*3/4 }, time.Minute, 10*time.Millisecond)
	stopped(p).Stop()
	require.Less(t, written.Load(), int64(size), "the copy was not interrupted")
	stopped(p).Start()

	// The first extent has left both write-intent logs by now.
	copy(content, "written between two sessions")
	require.Eventually(t, func() bool {
		c, err := daemontest.DialDisk(p.A.Disk("db"))
		if err != nil {
			return false
		}
		defer c.Close()
		return c.Write(0, content[:4096]) == nil
	}, time.Minute, 10*time.Millisecond)

	p.A.Await(oneRedundantVM)
	require.Less(t, written.Load(), int64(size*5/4), "the copy began again")
	copied, err := os.ReadFile(filepath.Join(p.B.Copies("db"), "data"))
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, copied))
}
