package daemon

import (
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/disk/nbd/nbdtest"
)

// exhaustedListener fails its first calls of Accept, like a process without free descriptors.
type exhaustedListener struct {
	net.Listener
	failures int
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

func TestAcceptLoopSurvivesErrors(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "db")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	f := &frontend{ctx: t.Context(), s: &storage{v: &vm{d: &Daemon{log: slog.New(slog.DiscardHandler)}}}}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer l.Close() // a loop that ends early fails the dial
		f.accept(&exhaustedListener{l, 2}, &nbd.Export{Size: 1 << 20, Room: nbd.NewRoom(1 << 20)})
	}()
	c, err := nbdtest.Dial(socket)
	require.NoError(t, err)
	require.NoError(t, c.Close())
	require.NoError(t, l.Close())
	<-ended
}

// TestBootLoaderSeesReadErrors: a block that cannot be read is an error to a boot loader, and never zeros.
func TestBootLoaderSeesReadErrors(t *testing.T) {
	s := openHome(t)
	socket := filepath.Join(t.TempDir(), "db")
	require.NoError(t, s.v.d.inLoop(func() {
		s.disks[0].socket = socket
		s.offer(false)
		s.v.newInstance(1).being.Store(true)
	}))
	c, err := nbdtest.Dial(socket)
	require.NoError(t, err)
	defer c.Close()
	block := make([]byte, 4096)
	require.NoError(t, c.Read(0, block))

	s.opener.add(func() { _ = s.shut((*disk.Copy).Abandon) }) // every read of the device fails from now on
	s.opener.wait()
	require.ErrorIs(t, c.Read(0, block), syscall.EIO)
	require.NoError(t, s.v.d.inLoop(func() { s.copy = nil }))
	require.ErrorIs(t, c.Read(0, block), syscall.EIO, "the copy is not open")

	require.NoError(t, s.v.d.inLoop(func() { s.v.instance = nil }))
	require.NoError(t, c.Read(0, block), "a standby domain may be created before its host has a copy")
}

// TestEveryFenceWaitsForStalledWrites: a boot and a destroy each end the operations in flight. The second must still wait for those of the first.
func TestEveryFenceWaitsForStalledWrites(t *testing.T) {
	s := openHome(t)
	stall := make(chan struct{})
	var written atomic.Bool
	var wait func()
	require.NoError(t, s.v.d.inLoop(func() {
		s.always(func(*disk.Copy) error {
			<-stall
			written.Store(true)
			return nil
		})
		s.end()
		wait = s.end()
	}))
	time.AfterFunc(100*time.Millisecond, func() { close(stall) })
	wait()
	require.True(t, written.Load())
}
