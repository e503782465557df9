package devicemodel

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/privcmd"
)

// watchedQEMU is a real QEMU without Xen, so the test counts its hypercalls for it.
type watchedQEMU struct {
	*Model
	t     *testing.T
	pid   int
	calls uint64
	err   error // of Count
}

func (q *watchedQEMU) Count() (uint64, error) { return q.calls, q.err }

type counterOf struct{ *watchedQEMU }

func (counterOf) Close() {}

func startWatchedQEMU(t *testing.T, args ...string) (*watchedQEMU, error) {
	file := filepath.Join(t.TempDir(), "pid")
	q := &watchedQEMU{Model: startQEMU(t, append(args, "-pidfile", file)...), t: t}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	q.pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(t, err)
	count := privcmd.CountCalls
	privcmd.CountCalls = func(int) (privcmd.Counter, error) { return counterOf{q}, nil }
	t.Cleanup(func() { privcmd.CountCalls = count })
	return q, q.Watch(q.pid)
}

// checkpoint saves the state, and returns when that could be reused.
func (q *watchedQEMU) checkpoint() {
	saved := takeState(q.t, q.Model)
	q.calls += callsOfCont
	require.Eventually(q.t, func() bool { return string(q.Unchanged()) == string(saved) }, time.Minute, time.Millisecond)
}

// requireChanged asks more than once, so that a QEMU which happens to be running does not hide a wrong answer.
func (q *watchedQEMU) requireChanged(why string) {
	require.Never(q.t, func() bool { return q.Unchanged() != nil }, 50*time.Millisecond, 2*time.Millisecond, why)
}

func TestStateIsUnchangedOnlyOnProof(t *testing.T) {
	q, err := startWatchedQEMU(t, "-drive", "if=none,readonly=on,id=ide-5696", "-device", "ide-cd,drive=ide-5696")
	require.NoError(t, err)
	q.requireChanged("nothing was saved")

	q.checkpoint()
	q.calls++
	q.requireChanged("it has made a hypercall")

	takeState(t, q.Model)
	q.requireChanged("the counter has missed the hypercall of cont")

	require.NoError(t, q.Stop())
	q.calls++
	_, err = q.Save()
	require.NoError(t, err)
	q.requireChanged("it is stopped")
	require.NoError(t, q.Continue())
	q.calls += callsOfCont
	q.requireChanged("it has made a hypercall while it was stopped")

	q.checkpoint()
	require.NoError(t, q.Stop())
	require.NoError(t, q.Continue())
	q.calls += callsOfCont
	q.requireChanged("the state is from before the last Stop")

	q.checkpoint()
	q.err = errors.New("no counter")
	q.requireChanged("the counter fails")
	q.err = nil

	q.checkpoint()
	image := filepath.Join(t.TempDir(), "disc.iso")
	require.NoError(t, os.WriteFile(image, make([]byte, 1<<20), 0o600))
	require.NoError(t, q.changeDisc(image))
	q.requireChanged("its disc has changed without an interrupt")

	q.checkpoint()
	require.NoError(t, syscall.Kill(q.pid, syscall.SIGKILL))
	require.Eventually(t, func() bool { return q.Alive() != nil }, time.Minute, time.Millisecond)
	q.requireChanged("it has exited")
}

func TestQEMUWithIOThreadsIsNotWatched(t *testing.T) {
	_, err := startWatchedQEMU(t, "-object", "iothread,id=disks")
	require.ErrorContains(t, err, "other threads")
}

// Not every QEMU has that NIC, so a shell stands in for one with libxl's options.
func TestQEMUWithQXLIsNotWatched(t *testing.T) {
	shell := exec.Command("sh", "-c", "echo; read line", "qemu", "-device", "qxl-vga,vram_size_mb=64,ram_size_mb=64")
	input, err := shell.StdinPipe()
	require.NoError(t, err)
	output, err := shell.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, shell.Start())
	t.Cleanup(func() { _, _ = input.Close(), shell.Wait() })
	_, err = output.Read(make([]byte, 1)) // from now on the kernel shows its arguments
	require.NoError(t, err)
	require.ErrorContains(t, new(Model).Watch(shell.Process.Pid), "with qxl")
}
