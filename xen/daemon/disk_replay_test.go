package daemon_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// restartWith restarts the daemon of a member after change has set it up differently.
func restartWith(m *daemontest.Member, change func()) {
	m.Stop()
	change()
	m.Start()
	m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

func oneRedundantVM(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }

// interceptedImages calls a function before each write to a disk that a guest brought.
type interceptedImages struct {
	device.Opener
	beforeWrite func(at int64)
}

func (o interceptedImages) Open(path string, size int64) (device.Device, error) {
	d, err := o.Opener.Open(path, size)
	if err != nil || !strings.HasSuffix(path, ".img") {
		return d, err
	}
	return interceptedImage{d, o.beforeWrite}, nil
}

type interceptedImage struct {
	device.Device
	beforeWrite func(at int64)
}

func (d interceptedImage) WriteAt(b []byte, at int64) (int, error) {
	d.beforeWrite(at)
	return d.Device.WriteAt(b, at)
}

// TestHalfDoneWriteIsReplayed: grow resets the mirror while the first piece of a large write is complete and the second is not.
func TestHalfDoneWriteIsReplayed(t *testing.T) { daemontest.Virtual(t, testHalfDoneWriteIsReplayed) }

func testHalfDoneWriteIsReplayed(t *testing.T) {
	p := daemontest.Start(t)
	stalled, gate := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(gate) })
	defer release()
	stall := sync.OnceFunc(func() {
		close(stalled)
		<-gate
	})
	restartWith(p.A, func() {
		p.A.Devices = interceptedImages{device.System, func(at int64) {
			if at == 1<<20 {
				stall()
			}
		}}
	})
	c := mirrored(t, p)
	written, answer := bytes.Repeat([]byte{7}, 2<<20), make(chan error, 1)
	require.NoError(t, c.Write(0, written[:1<<20])) // its write intent is recorded, so the first piece goes first
	go func() { answer <- c.Write(0, written) }()
	<-stalled
	require.NoError(t, os.Truncate(p.A.Image("db"), 9<<20))
	require.Contains(t, p.A.Grow("db", "", 0), "db now has the larger size")
	release()
	select {
	case err := <-answer:
		require.NoError(t, err)
	case <-time.After(30 * time.Second):
		require.Fail(t, "the rest of the write was never submitted again")
	}
	p.A.Await(oneRedundantVM)
	second, err := os.ReadFile(filepath.Join(p.B.Copies("db"), "data"))
	require.NoError(t, err)
	require.True(t, bytes.Equal(written, second[:len(written)]))
}

// staleCacheWay cannot invalidate dom0's cache of a disk at the first attempt.
type staleCacheWay struct {
	hypervisor.Attacher
	attempts atomic.Int32
}

func (w *staleCacheWay) Invalidate(hypervisor.ServedDisk) error {
	if w.attempts.Add(1) == 1 {
		return errors.New("the cache is busy")
	}
	return nil
}

// TestNoFailoverOntoStaleCache: a guest does not run until dom0 has dropped what it read from the disk before the failover.
func TestNoFailoverOntoStaleCache(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			way := &staleCacheWay{Attacher: &notedWay{devices: map[string]bool{}}}
			restartWith(p.B, func() { p.B.Attacher = way })
			p.A.ProtectDisk("db", level, 1<<20)
			p.W.Await(oneRedundantVM)
			p.A.PowerOff()
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
			_, err := p.Network.Count(t.Context(), "db")
			require.NoError(t, err)
			require.EqualValues(t, 2, way.attempts.Load())
		})
	}
}
