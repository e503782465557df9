package devicemodel

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// domain is the one whose device model is fake.
const domain hypercall.Domain = 7

// fake is a QEMU as far as a Model uses one: it has files, a state, and devices that run or do not.
type fake struct {
	mu     sync.Mutex
	status string
	sets   []*os.File
	named  map[string]*os.File
	log    bool
	state  string // what it saves, and what it was given
	dies   string // the command at which it ends
}

// serve lets it listen and returns its socket, with a place for the domain's number.
func (f *fake) serve(t *testing.T) string {
	pattern := filepath.Join(t.TempDir(), "qmp-%d")
	listener, err := net.Listen("unix", fmt.Sprintf(pattern, domain))
	require.NoError(t, err)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			f.talk(conn.(*net.UnixConn)) // one client at a time
		}
	}()
	t.Cleanup(func() { listener.Close() })
	return pattern
}

func (f *fake) talk(conn *net.UnixConn) {
	defer conn.Close()
	_, _ = io.WriteString(conn, `{"QMP": {}}`+"\n")
	for {
		text, rights := make([]byte, 4096), make([]byte, 64)
		n, m, _, _, err := conn.ReadMsgUnix(text, rights)
		if err != nil {
			return
		}
		for line := range bytes.Lines(text[:n]) {
			var c struct {
				Execute   string
				Arguments map[string]any
				ID        uint64
			}
			if json.Unmarshal(line, &c) != nil || c.Execute == f.dies {
				return
			}
			if c.Execute == "add_client" {
				fmt.Fprintf(conn, `{"error": {"class": "GenericError", "desc": "no such monitor"}, "id": %d}`+"\n", c.ID)
				continue
			}
			result, events := f.do(c.Execute, c.Arguments, received(rights[:m]))
			fmt.Fprintf(conn, `{"return": %s, "id": %d}`+"\n%s", result, c.ID, events)
		}
	}
}

func received(rights []byte) *os.File {
	messages, _ := unix.ParseSocketControlMessage(rights)
	if len(messages) == 0 {
		return nil
	}
	files, _ := unix.ParseUnixRights(&messages[0])
	return os.NewFile(uintptr(files[0]), "received")
}

func (f *fake) do(command string, arguments map[string]any, file *os.File) (result, events string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch command {
	case "query-status":
		return fmt.Sprintf(`{"status": %q}`, f.status), ""
	case "stop":
		f.status = "paused"
	case "cont":
		f.status = "running"
	case "xen-set-global-dirty-log":
		f.log = arguments["enable"].(bool)
	case "add-fd":
		f.sets = append(f.sets, file)
		return fmt.Sprintf(`{"fdset-id": %d, "fd": 9}`, len(f.sets)-1), ""
	case "getfd":
		f.named = map[string]*os.File{arguments["fdname"].(string): file}
	case "xen-save-devices-state":
		var set int
		_, _ = fmt.Sscanf(arguments["filename"].(string), "/dev/fdset/%d", &set)
		_, _ = io.WriteString(f.sets[set], f.state)
	case "migrate-incoming":
		pipe := f.named[strings.TrimPrefix(arguments["uri"].(string), "fd:")]
		if info, err := pipe.Stat(); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
			return "{}", "" // QEMU takes no plain file
		}
		state, _ := io.ReadAll(bufio.NewReader(pipe))
		f.state, f.status = string(state), "running"
		return "{}", `{"event": "MIGRATION"}` + "\n" + `{"event": "RESUME"}` + "\n"
	}
	return "{}", ""
}

// is fails the test unless the devices are so, and the state is that.
func (f *fake) is(t *testing.T, status, state string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	require.Equal(t, status, f.status)
	require.Equal(t, state, f.state)
}

func (f *fake) change(state string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state = state
}

func (f *fake) logs() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log
}

func TestStateGoesFromOneToAnother(t *testing.T) {
	here, there := &fake{status: "running"}, &fake{status: "inmigrate"}
	m, err := open(domain, here.serve(t))
	require.NoError(t, err)
	require.NoError(t, m.Begin())
	require.True(t, here.logs())
	for _, want := range []string{"a long state of the first checkpoint", "short", ""} {
		here.change(want)
		require.NoError(t, m.Stop())
		state, err := m.Save()
		require.NoError(t, err)
		require.Equal(t, want, string(state), "nothing of an earlier one is left in it")
		here.is(t, "paused", want)
		require.NoError(t, m.Continue())
		here.is(t, "running", want)
	}
	require.NoError(t, m.Alive())
	require.NoError(t, m.End())
	require.False(t, here.logs())
	require.NoError(t, m.Close())

	socket := there.serve(t)
	require.NoError(t, await(t.Context(), domain, socket))
	twin, err := open(domain, socket)
	require.NoError(t, err)
	require.NoError(t, twin.Load([]byte("the last state")))
	there.is(t, "running", "the last state")
	require.NoError(t, twin.Close())
}

func TestDeviceModelThatEnds(t *testing.T) {
	checkpoint := func(m *Model) error {
		if err := m.Stop(); err != nil {
			return err
		}
		if _, err := m.Save(); err != nil {
			return err
		}
		return m.Continue()
	}
	for command, do := range map[string]func(m *Model) error{
		"stop": checkpoint, "xen-save-devices-state": checkpoint, "cont": checkpoint,
		"migrate-incoming": func(m *Model) error { return m.Load([]byte("x")) },
	} {
		m, err := open(domain, (&fake{dies: command}).serve(t))
		require.NoError(t, err)
		require.NoError(t, m.Begin())
		err = do(m)
		require.ErrorIs(t, err, ErrFailed, command)
		require.ErrorIs(t, err, hypervisor.ErrBroken, command)
		require.ErrorContains(t, err, "domain 7", command)
		require.ErrorIs(t, m.Alive(), hypervisor.ErrBroken)
		require.NoError(t, errors.Join(m.End(), m.Close()))
	}
}

func TestAwait(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, await(ctx, domain, filepath.Join(t.TempDir(), "none-%d")), context.DeadlineExceeded)
	require.ErrorIs(t, await(t.Context(), domain, (&fake{status: "running"}).serve(t)), errState)
}

func TestPatienceMultipliesTheTimeForACommand(t *testing.T) {
	BePatient(5)
	defer BePatient(1)
	m, err := open(domain, new(fake).serve(t))
	require.NoError(t, err)
	defer m.Close()
	require.Equal(t, 50*time.Second, m.timeout)
}
