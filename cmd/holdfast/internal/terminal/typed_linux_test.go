package terminal

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func openTerminal(t *testing.T) *os.File {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = master.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = tty.Close() })
	return tty
}

func TestTyped(t *testing.T) {
	if os.Getenv("TYPED_COMMAND") != "" {
		fmt.Println("typed:", Typed())
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	// The real sudo needs privileges. Like that, this one runs its command as a child.
	folder := t.TempDir()
	for _, name := range []string{"sudo", "script"} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte("#!/bin/sh\n\"$@\"; exit\n"), 0o700))
	}

	for prefix, want := range map[string]bool{
		"": true, "./sudo": true, "./sudo ./sudo": true,
		"./script": false, "./script ./sudo": false, "./sudo ./script": false, "exec": false,
	} {
		shell := exec.Command("sh", "-mc", prefix+` "$TYPED_COMMAND" -test.run '^TestTyped$'; exit`)
		tty := openTerminal(t)
		shell.Dir, shell.Stdin, shell.Stderr = folder, tty, tty
		shell.Env = append(os.Environ(), "TYPED_COMMAND="+self)
		shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		out, err := shell.Output()
		require.NoError(t, err, prefix)
		require.Contains(t, string(out), fmt.Sprint("typed: ", want), prefix)
	}
}
