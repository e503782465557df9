package devicemodel

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestBypassHostCache runs a real QEMU with the drives that libxl gives it, as for a guest and as for a twin.
func TestBypassHostCache(t *testing.T) {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil || testing.Short() {
		t.Skip("needs qemu-system-x86_64, and no -short")
	}
	for name, mode := range map[string][]string{"guest": {"-S"}, "twin": {"-incoming", "defer"}} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			image := func(name string) string {
				path := filepath.Join(folder, name)
				require.NoError(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
				f, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
				if err != nil {
					t.Skipf("the temporary folder has no O_DIRECT: %v", err)
				}
				require.NoError(t, f.Close())
				return path
			}
			ide, scsi, file, socket := image("ide"), image("scsi"), image("file"), filepath.Join(folder, "qmp-%d")
			const device = "file=/dev/.." // it passes for a block device, which would take root to make
			cmd := exec.Command(qemu, append(mode, "-nodefaults", "-display", "none", "-m", "16", "-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off",
				"-drive", device+ide+",if=ide,index=0,media=disk,format=raw,cache=writeback",
				"-drive", "file="+file+",if=ide,index=1,media=disk,format=raw,cache=writeback",
				"-drive", "if=none,readonly=on,id=ide-5632", "-device", "ide-cd,drive=ide-5632,bus=ide.1",
				"-device", "lsi53c895a", "-drive", device+scsi+",id=scsi0-hd0,format=raw,if=none,readonly=off,cache=writeback", "-device", "scsi-hd,drive=scsi0-hd0")...)
			cmd.Stderr = os.Stderr
			require.NoError(t, cmd.Start())
			defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
			var m *Model
			require.Eventually(t, func() bool {
				m, err = open(domain, socket)
				return err == nil
			}, time.Minute, 20*time.Millisecond)
			defer m.Close()

			require.False(t, opensDirect(t, cmd.Process.Pid, ide))
			require.NoError(t, m.BypassHostCache())
			require.NoError(t, m.BypassHostCache(), "it may be repeated")
			require.True(t, opensDirect(t, cmd.Process.Pid, ide))
			require.True(t, opensDirect(t, cmd.Process.Pid, scsi))
			require.False(t, opensDirect(t, cmd.Process.Pid, file), "the pool does not serve it")
		})
	}
}

// opensDirect reports whether a process has a file open with O_DIRECT only.
func opensDirect(t *testing.T, pid int, path string) (direct bool) {
	links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	require.NoError(t, err)
	for _, link := range links {
		if target, _ := os.Readlink(link); target != path {
			continue
		}
		info, err := os.ReadFile(strings.Replace(link, "/fd/", "/fdinfo/", 1))
		require.NoError(t, err)
		_, rest, _ := strings.Cut(string(info), "flags:")
		flags, err := strconv.ParseUint(strings.Fields(rest)[0], 8, 32)
		require.NoError(t, err)
		if direct = flags&unix.O_DIRECT != 0; !direct {
			return false
		}
	}
	return direct
}
