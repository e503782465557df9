package devicemodel

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// screenTest is a real QEMU with the display that the toolstack gives a guest.
type screenTest struct {
	*testing.T
	model         *Model
	socket, trace string
}

func startScreen(t *testing.T, vnc string) screenTest {
	s := screenTest{T: t, socket: filepath.Join(t.TempDir(), "tool-%d"), trace: filepath.Join(t.TempDir(), "trace")}
	s.model = startQEMU(t, "-vnc", vnc, "-device", "VGA,romfile=", "-qmp", "unix:"+fmt.Sprintf(s.socket, domain)+",server=on,wait=off",
		"-trace", "input_event_key_qcode", "-trace", "vnc_server_dpy_pageflip", "-D", s.trace)
	return s
}

// connect opens the screen as a viewer that wants it for itself.
func (s screenTest) connect(version string) io.ReadWriteCloser {
	conn, err := openScreen(s.Context(), domain, s.socket)
	require.NoError(s, err)
	s.Cleanup(func() { conn.Close() })
	require.Equal(s, "RFB 003.008\n", string(s.receive(conn, 12)))
	s.send(conn, "RFB "+version+"\n")
	if version != "003.003" {
		require.Equal(s, []byte{1, 1}, s.receive(conn, 2), "no password")
		s.send(conn, "\x01")
	}
	s.receive(conn, 4)
	s.send(conn, "\x00")
	serverInit := s.receive(conn, 24)
	require.Equal(s, "QEMU", string(s.receive(conn, int(binary.BigEndian.Uint32(serverInit[20:])))))
	return conn
}

func (s screenTest) send(conn io.Writer, message string) {
	_, err := io.WriteString(conn, message)
	require.NoError(s, err)
}

func (s screenTest) receive(conn io.Reader, n int) []byte {
	b := make([]byte, n)
	_, err := io.ReadFull(conn, b)
	require.NoError(s, err)
	return b
}

func (s screenTest) traced(event string) int {
	text, err := os.ReadFile(s.trace)
	require.NoError(s, err)
	return strings.Count(string(text), event)
}

func (s screenTest) awaitTraced(event string, n int) {
	require.Eventually(s, func() bool { return s.traced(event) >= n }, time.Minute, 10*time.Millisecond, "%d times %s", n, event)
}

const pressX = "\x04\x01\x00\x00\x00\x00\x00x" + "\x04\x00\x00\x00\x00\x00\x00x"

func TestScreenIsSharedAndNeedsNoPassword(t *testing.T) {
	for _, vnc := range []string{"none", "unix:" + filepath.Join(t.TempDir(), "vnc") + ",password=on"} {
		s := startScreen(t, vnc)
		viewers := []io.Writer{s.connect("003.008"), s.connect("003.003"), s.connect("003.008")}
		for i, viewer := range viewers {
			s.send(viewer, pressX)
			s.awaitTraced("qcode x, down 1", i+1)
		}
	}
}

func TestNoKeyIsLostInACheckpoint(t *testing.T) {
	s := startScreen(t, "none")
	viewer := s.connect("003.008")
	const keys = 50
	for i := range keys {
		typed := make(chan error)
		press := func() {
			_, err := io.WriteString(viewer, pressX)
			typed <- err
		}
		if i%2 == 0 { // at about the time of the command to stop
			go press()
		}
		require.NoError(t, s.model.Stop())
		if i%2 == 1 {
			go press()
		}
		_, err := s.model.Save()
		require.NoError(t, err)
		require.NoError(t, s.model.Continue())
		require.NoError(t, <-typed)
		s.awaitTraced("qcode x, down 0", i+1)
	}
	require.Equal(t, keys, s.traced("qcode x, down 1"))
}

// Only Xen fails to report changes, so this shows just that QEMU takes the whole of an unchanged screen for changed.
func TestScreenIsReadAgainDuringCheckpoints(t *testing.T) {
	s := startScreen(t, "none")
	// 640 × 480 pixels of 32 bits in the registers of the Bochs display, and then the end of blanking.
	for _, command := range strings.Split("o/h 0x1ce 1;o/h 0x1cf 640;o/h 0x1ce 2;o/h 0x1cf 480;o/h 0x1ce 3;o/h 0x1cf 32;o/h 0x1ce 4;o/h 0x1cf 0x41;o/b 0x3c0 0x20", ";") {
		require.NoError(t, s.model.do("set a graphics mode", "human-monitor-command", map[string]string{"command-line": command}, nil))
	}
	s.connect("003.008")
	s.awaitTraced("vnc_server_dpy_pageflip", 5)
}
