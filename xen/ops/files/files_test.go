package files

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/tools"
)

func FuzzNames(f *testing.F) {
	for _, seed := range []string{"Büro", "a\\x41\\", "\xff\n\x1b\u202e\ufffd", `\x00`, `\x4`, `\u0041`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if path, err := parsePath(name); err == nil {
			require.NotContains(t, path, "\x00")
			require.NotContains(t, path+"/", "/../")
		}
		name = strings.ReplaceAll(name, "\x00", "")
		text := escape(name)
		require.True(t, utf8.ValidString(text))
		require.False(t, strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }))
		back, err := unescape(text)
		require.NoError(t, err)
		require.Equal(t, name, back)
	})
}

func TestEveryByteReachesGuestfishAsAnArgument(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	fish, err := startGuestfish(ctx, tools.Program(t, "guestfish"), tools.PublicFolder(t), func() {})
	require.NoError(t, err)
	var argument []byte
	for b := 1; b < 256; b++ {
		argument = append(argument, byte(b))
	}
	output, err := fish.call("echo", string(argument))
	require.NoError(t, err)
	assert.Equal(t, string(argument), output)

	_, err = fish.call("lstatns", "/")
	assert.ErrorAs(t, err, new(commandError))
	cancel()
	<-fish.exited
	assert.NoDirExists(t, fish.folder)
	_, err = fish.call("echo")
	assert.EqualError(t, err, "guestfish has ended")
}

func TestHostWithoutLibguestfsSaysWhatToInstall(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	service := &Service{cfg: Config{Folder: t.TempDir()}}
	_, err := service.serve(t.Context(), &request{}, io.Discard)
	assert.ErrorContains(t, err, "apt install --no-install-recommends guestfish libguestfs-xfs")
}

// descendants returns the folders in /proc of all processes below one.
func descendants(process string) (all []string) {
	lists, _ := filepath.Glob(process + "/task/*/children")
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for child := range strings.FieldsSeq(string(children)) {
			all = append(append(all, "/proc/"+child), descendants("/proc/"+child)...)
		}
	}
	return all
}

// The test's own program is the daemon, and a shell below guestfish stands for QEMU.
func TestDeadDaemonLeavesNoProcess(t *testing.T) {
	const variable = "HOLDFAST_TEST_FILES_FOLDER"
	program := tools.Program(t, "guestfish")
	if folder := os.Getenv(variable); folder != "" {
		fish, err := startGuestfish(t.Context(), program, folder, func() {})
		require.NoError(t, err)
		_, err = io.WriteString(fish.commands, "!id -u; exec sleep 600\n")
		require.NoError(t, err)
		_, _ = io.Copy(os.Stdout, fish.output)
		return
	}
	if _, err := os.Stat("/proc/thread-self/children"); err != nil || os.Geteuid() != 0 {
		t.Skip("it needs root, and a kernel that lists the children of a process")
	}
	service := &Service{cfg: Config{Folder: tools.PublicFolder(t)}}
	daemon := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	daemon.Env = append(os.Environ(), variable+"="+service.cfg.Folder)
	output, err := daemon.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, daemon.Start())
	user, _ := bufio.NewReader(output).ReadString('\n')
	processes := descendants(fmt.Sprint("/proc/", daemon.Process.Pid))
	require.NoError(t, daemon.Process.Kill())
	require.Error(t, daemon.Wait())
	assert.Equal(t, fmt.Sprintln(applianceUser), user)
	require.GreaterOrEqual(t, len(processes), 2)
	for _, process := range processes {
		assert.Eventually(t, func() bool {
			line, _ := os.ReadFile(process + "/cmdline") // a zombie has none
			return len(line) == 0
		}, 30*time.Second, 10*time.Millisecond)
	}
	service.RemoveLeftovers()
	left, err := os.ReadDir(service.cfg.Folder)
	require.NoError(t, err)
	assert.Empty(t, left)
}

func TestMakeRoom(t *testing.T) {
	for _, c := range []struct {
		states       string // of the sessions, the one that was used last at the end
		memoryMiB    int    // with none running
		left, refuse string
	}{
		{states: "idle", memoryMiB: 4096, left: "0"},
		{states: "idle idle", memoryMiB: 4096, left: "1"},
		{states: "busy idle", memoryMiB: 4096, left: "0"},
		{states: "busy booting", memoryMiB: 4096, left: "01", refuse: "busy"},
		{states: "idle", memoryMiB: 1000},
		{states: "booting", memoryMiB: 1000, left: "0", refuse: "busy"},
		{memoryMiB: 500, refuse: "dom0_mem"},
	} {
		var all sessions
		available := c.memoryMiB
		for i, state := range strings.Fields(c.states) {
			open := &session{source: source{Name: fmt.Sprint(i)}, booted: make(chan struct{}), gone: make(chan struct{})}
			open.end = func(error) {
				available += sessionMiB
				close(open.gone)
			}
			if state != "booting" {
				available -= sessionMiB
				close(open.booted)
			}
			if state == "busy" {
				open.users++
			}
			all.list = append(all.list, open)
		}
		err := all.makeRoom(func() int { return available })
		if c.refuse == "" {
			assert.NoError(t, err, c.states)
		} else {
			assert.ErrorContains(t, err, c.refuse, c.states)
		}
		var left strings.Builder
		for _, open := range all.list {
			left.WriteString(open.source.Name)
		}
		assert.Equal(t, c.left, left.String(), c.states)
	}
}
