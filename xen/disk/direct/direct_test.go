package direct_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/direct"
	"holdfast/xen/disk/nbd"
)

// life is one of a daemon: it serves a disk, and leaves the answers to writes to the test.
type life struct {
	writes chan *nbd.Request
	end    func()
}

func serve(t *testing.T, socket string) *life {
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	d := &life{writes: make(chan *nbd.Request, 8), end: func() {
		cancel()
		_ = l.Close()
	}}
	t.Cleanup(d.end)
	e := &nbd.Export{Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, _ bool) {
		if r.Op == nbd.Write {
			d.writes <- r
		} else {
			r.Reply(nil, make([]byte, r.Length))
		}
	}}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() { _ = e.Serve(ctx, conn) }()
		}
	}()
	return d
}

func await[T any](t *testing.T, c chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		require.FailNow(t, "nothing came")
	}
	return v
}

// writing starts a QEMU with a drive as the toolstack names it, which writes a block. ended tells when it is gone.
func writing(t *testing.T, target string) (ended chan error) {
	path, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		t.Skip("there is no QEMU here: make lab-deps")
	}
	qemu := exec.Command(path, "-machine", "none", "-nodefaults", "-display", "none", "-monitor", "stdio",
		"-drive", fmt.Sprintf("file=%s,if=none,id=disk,format=raw,cache=writeback", target))
	monitor, err := qemu.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, qemu.Start())
	t.Cleanup(func() { _ = qemu.Process.Kill() })
	_, err = io.WriteString(monitor, "qemu-io disk \"write -P 7 8k 4k\"\n")
	require.NoError(t, err)
	ended = make(chan error, 1)
	go func() { ended <- qemu.Wait() }()
	return ended
}

// socketIn returns the name of a socket in a folder of its own, whose name is shorter than the test's.
func socketIn(t *testing.T) string {
	folder, err := os.MkdirTemp("", "door")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	return filepath.Join(folder, "db.disk")
}

func TestWriteOutlivesTheDaemon(t *testing.T) {
	t.Parallel()
	socket := socketIn(t)
	first := serve(t, socket)
	target, err := direct.Open(socket)
	require.NoError(t, err)
	writing(t, target)
	asked := await(t, first.writes)
	first.end()

	second := serve(t, socket)
	found, err := direct.Resume(socket)
	require.NoError(t, err)
	require.True(t, found)
	again := await(t, second.writes)
	require.Equal(t, asked.Offset, again.Offset)
	require.Equal(t, asked.Data, again.Data)
}

// TestDeviceModelOfAnEarlierGuest: it waits with a write, and must not bring that to the disk of the next guest.
func TestDeviceModelOfAnEarlierGuest(t *testing.T) {
	t.Parallel()
	socket := socketIn(t)
	first, other := serve(t, socket), serve(t, socket+"-xvdb")
	target, err := direct.Open(socket)
	require.NoError(t, err)
	otherTarget, err := direct.Open(socket + "-xvdb")
	require.NoError(t, err)
	ended, otherEnded := writing(t, target), writing(t, otherTarget)
	await(t, first.writes)
	await(t, other.writes)
	first.end()

	serve(t, socket)
	door, _, _ := strings.Cut(strings.TrimPrefix(target, "nbd:unix:"), ",")
	_, err = net.Dial("unix", door)
	require.ErrorContains(t, err, "refused")

	require.NoError(t, direct.Close(socket))
	require.ErrorContains(t, await(t, ended), "killed")
	require.NoFileExists(t, door)
	found, err := direct.Resume(socket)
	require.NoError(t, err)
	require.False(t, found)
	require.Empty(t, otherEnded)
}

func TestLongestName(t *testing.T) {
	socket := socketIn(t)
	for direct.Fits(socket + "x") {
		socket += "x"
	}
	serve(t, socket)
	target, err := direct.Open(socket)
	require.NoError(t, err)
	door, _, _ := strings.Cut(strings.TrimPrefix(target, "nbd:unix:"), ",")
	conn, err := net.Dial("unix", door)
	require.NoError(t, err)
	require.NoError(t, conn.Close())
}
