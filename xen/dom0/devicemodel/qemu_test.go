package devicemodel

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd"
)

// startQEMU returns a real QEMU that is ready for checkpoints. Its firmware only halts.
func startQEMU(t testing.TB, args ...string) *Model {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil || testing.Short() {
		t.Skip("needs qemu-system-x86_64, and no -short")
	}
	socket, firmware := filepath.Join(t.TempDir(), "qmp-%d"), haltingFirmware(t)
	cmd := exec.Command(qemu, append(args, "-bios", firmware, "-nodefaults", "-display", "none", "-m", "16",
		"-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off")...)
	cmd.Stderr = os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	var m *Model
	require.Eventually(t, func() bool {
		m, err = openWithin(domain, socket, time.Minute)
		return err == nil
	}, time.Minute, 20*time.Millisecond)
	t.Cleanup(func() { m.Close() })
	require.NoError(t, m.prepare())
	return m
}

func haltingFirmware(t testing.TB) string {
	const hlt = 0xf4
	file := filepath.Join(t.TempDir(), "firmware")
	require.NoError(t, os.WriteFile(file, bytes.Repeat([]byte{hlt}, 64<<10), 0o600))
	return file
}

func takeState(t testing.TB, m *Model) []byte {
	require.NoError(t, m.Stop())
	state, err := m.Save()
	require.NoError(t, err)
	require.NoError(t, m.Continue())
	m.PrepareNext()
	return state
}

// withAndWithoutMonitors runs a test for a guest that Holdfast has started, and for another.
func withAndWithoutMonitors(t *testing.T, test func(t *testing.T, options ...string)) {
	t.Run("monitors", func(t *testing.T) { test(t, MonitorsAt(t.TempDir()+"/")...) })
	t.Run("plain", func(t *testing.T) { test(t) })
}

func status(t *testing.T, m *Model) string {
	var got struct{ Status string }
	require.NoError(t, m.do("report its state", "query-status", nil, &got))
	return got.Status
}

// TestPreparedCommandsWait: none is executed before its time, whatever else happens on the connections.
func TestPreparedCommandsWait(t *testing.T) {
	withAndWithoutMonitors(t, func(t *testing.T, options ...string) {
		socket := filepath.Join(t.TempDir(), "other-%d")
		m := startQEMU(t, append(options, "-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off")...)
		require.Equal(t, len(options) > 0, m.saver != m.client && m.resumer != m.client)
		want := takeState(t, m)
		require.Equal(t, "running", status(t, m))
		m.PrepareNext()
		require.NoError(t, m.Stop())
		require.NoError(t, m.Continue(), "without waiting for the save")
		require.Equal(t, "running", status(t, m))
		m.PrepareNext()
		require.Len(t, takeState(t, m), len(want))

		require.NoError(t, m.Stop())
		_, err := m.Save()
		require.NoError(t, err)
		require.NoError(t, m.Close())
		m, err = openWithin(domain, socket, time.Minute)
		require.NoError(t, err)
		defer m.Close()
		require.Equal(t, "paused", status(t, m), "the end of a connection does not complete its command")
	})
}

// slowDisk serves a disk whose writes wait for the test, and returns its socket.
func slowDisk(t *testing.T, writes chan<- *nbd.Request) string {
	socket := filepath.Join(t.TempDir(), "nbd")
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	export := &nbd.Export{Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, _ bool) {
		switch r.Op {
		case nbd.Write:
			writes <- r
		case nbd.Read:
			r.Reply(nil, make([]byte, r.Length))
		default:
			r.Reply(nil)
		}
	}}
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_ = export.Serve(t.Context(), conn) // until the test ends
		}
	}()
	return socket
}

// TestStalledDisk: while one disk request is pending, QEMU answers neither stop nor cont. It executes them later, and must do so in their order.
// Nothing of that may get into the state of the next checkpoint, which no twin could load then.
func TestStalledDisk(t *testing.T) { withAndWithoutMonitors(t, stallDisk) }

func stallDisk(t *testing.T, options ...string) {
	writes := make(chan *nbd.Request, 1)
	m := startQEMU(t, append(options, "-drive", "if=ide,id=disk,format=raw,file=nbd:unix:"+slowDisk(t, writes))...)
	want := takeState(t, m)
	require.NoError(t, m.do("write", "human-monitor-command", map[string]string{"command-line": `qemu-io disk "aio_write -q 0 4k"`}, nil))
	write := <-writes

	m.timeout = 100 * time.Millisecond
	require.ErrorIs(t, m.Stop(), context.DeadlineExceeded)
	require.ErrorIs(t, m.Continue(), context.DeadlineExceeded)

	time.AfterFunc(m.timeout, func() { write.Reply(nil) }) // during the next Stop
	m.timeout = time.Minute
	got := takeState(t, m)
	require.Equal(t, "QEVM", string(got[:4]))
	require.Less(t, len(got), 2*len(want))
}

// BenchmarkCheckpoint measures QEMU's share of a pause, with each of the NICs that guests usually have.
func BenchmarkCheckpoint(b *testing.B) {
	for _, nic := range []string{"rtl8139", "e1000"} {
		b.Run(nic, func(b *testing.B) {
			m := startQEMU(b, "-netdev", "hubport,id=n,hubid=0", "-device", nic+",netdev=n,romfile=")
			var state []byte
			for b.Loop() {
				state = takeState(b, m)
			}
			b.ReportMetric(float64(len(state)), "state-bytes")
		})
	}
}

func TestWake(t *testing.T) {
	m := startQEMU(t)
	await := func(want string) {
		require.Eventually(t, func() bool {
			var got struct{ Status string }
			return m.do("report its state", "query-status", nil, &got) == nil && got.Status == want
		}, time.Minute, 10*time.Millisecond)
	}
	for _, out := range []string{
		"/w 0xcf8 0x80000b40", "/w 0xcfc 0x601", // put the power management registers of the PIIX4 at port 0x600
		"/w 0xcf8 0x80000b80", "/b 0xcfc 1", // enable them
		"/h 0x604 0x2400", // enter S3
	} {
		require.NoError(t, m.do("write to a port", "human-monitor-command", map[string]string{"command-line": "o " + out}, nil))
	}
	await("suspended")
	takeState(t, m) // a checkpoint that began just as the guest went to sleep
	require.NoError(t, m.wake())
	await("running")
}
