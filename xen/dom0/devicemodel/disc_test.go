package devicemodel

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestChangeDisc runs a real QEMU with the drives that libxl gives it, as for a guest and as for a twin.
func TestChangeDisc(t *testing.T) {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil || testing.Short() {
		t.Skip("needs qemu-system-x86_64, and no -short")
	}
	for name, mode := range map[string][]string{"guest": {"-S"}, "twin": Waiting()} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			image := func(name string) string {
				path := filepath.Join(folder, name)
				require.NoError(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
				return path
			}
			disk, first, second, socket := image("disk"), image("first.iso"), image("the: second.iso"), filepath.Join(folder, "qmp-%d")
			cmd := exec.Command(qemu, append(mode, "-nodefaults", "-display", "none", "-m", "16", "-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off",
				"-drive", "file="+disk+",if=ide,index=0,media=disk,format=raw,cache=writeback",
				"-drive", "if=none,readonly=on,id=ide-5696,file="+first+",format=raw", "-device", "ide-cd,id=ide-5696,drive=ide-5696,bus=ide.1,unit=1")...)
			cmd.Stderr = os.Stderr
			require.NoError(t, cmd.Start())
			defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
			var m *Model
			require.Eventually(t, func() bool {
				m, err = open(domain, socket)
				return err == nil
			}, time.Minute, 20*time.Millisecond)
			defer m.Close()
			changeTo := func(want string) {
				t.Helper()
				require.NoError(t, m.changeDisc(want))
				var drives []drive
				require.NoError(t, m.do("list", "query-block", nil, &drives))
				require.Equal(t, disk, drives[0].Inserted.File)
				if cd := drives[1]; want == "" {
					require.Nil(t, cd.Inserted)
				} else {
					require.Equal(t, want, cd.Inserted.File)
					require.True(t, cd.Inserted.ReadOnly)
					require.False(t, cd.TrayOpen)
				}
			}

			for _, want := range []string{second, "", "", first} {
				changeTo(want)
			}
			require.NoError(t, m.do("open the tray, as an installer does", "blockdev-open-tray", map[string]string{"device": "ide-5696"}, nil))
			changeTo(first)
			require.NoError(t, os.Remove(first))
			changeTo(first) // it is not opened again, so the guest notices nothing
		})
	}
}
