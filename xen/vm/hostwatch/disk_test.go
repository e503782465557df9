package hostwatch

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/health"
	"holdfast/xen/disk"
	"holdfast/xen/testbed/tools"
)

// watched is a disk for copies with its sensor.
type watched struct {
	*tools.Disk
	t             *testing.T
	state, folder string
	monitor       *health.Monitor
	sensor        *Disk
	copiesFailed  bool
	remounted     []string
}

func watch(t *testing.T, kind string) *watched {
	w := &watched{t: t, state: t.TempDir(), folder: filepath.Join(t.TempDir(), "my copies")}
	w.Disk = tools.MountDisk(t, kind, w.folder)
	w.Run("sh", "-c", `mkdir "$0/kept"; echo data | tee "$0/file" >"$0/kept/file"; sync -f "$0"`, w.folder)
	w.startDaemon()
	w.requireWorks()
	return w
}

func (w *watched) startDaemon() {
	copies := &Copies{
		Place: disk.Place{Folder: filepath.Join(w.folder, "any"), Mounted: filepath.Join(w.state, "mounted")},
		State: w.state, Log: slog.Default(), Fail: func() { w.copiesFailed = true },
		Remounted: func(device string) { w.remounted = append(w.remounted, device) },
	}
	copies.Load()
	w.monitor = health.NewMonitor(1, 100)
	w.sensor = &Disk{Folder: w.folder, Sensor: w.monitor.Sensor(health.CopiesDisk, "a write"), Copies: copies}
}

func (w *watched) requireWorks() {
	w.t.Helper()
	require.Empty(w.t, w.sensor.check())
	require.Equal(w.t, "data", w.Run("cat", filepath.Join(w.folder, "file")))
}

func (w *watched) fault() health.Fault {
	w.t.Helper()
	faults := w.sensor.check()
	require.Len(w.t, faults, 1)
	return faults[0]
}

func (w *watched) openFile() *os.File {
	file, err := os.Open(filepath.Join(w.folder, "file"))
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = file.Close() })
	return file
}

func TestDiskReturnsUnderAnotherName(t *testing.T) {
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			w := watch(t, kind)
			for range 2 {
				w.openFile()
				w.Vanish()
				for range 3 {
					require.Equal(t, health.Fault{Name: w.Device, Cause: "the device has disappeared"}, w.fault())
				}
				require.True(t, w.copiesFailed)
				require.Empty(t, w.Run("ls", "-A", w.folder), "the dead mount is gone, and nothing was written in its place")
				w.Return()
				w.requireWorks()
				require.Equal(t, []string{w.Device}, w.remounted)
				require.Contains(t, w.Run("findmnt", w.folder), "noatime")
				w.copiesFailed, w.remounted = false, nil
				w.requireWorks()
				require.False(t, w.copiesFailed)
			}
		})
	}
}

func TestDiskVanishesRightAfterAProbe(t *testing.T) {
	w := watch(t, "xfs")
	w.Vanish()
	w.sensor.noteFileSystem()
	w.Return()
	w.requireWorks()
}

func TestDiskIsMissingAtTheStart(t *testing.T) {
	w := watch(t, "xfs")
	w.Run("umount", w.folder)
	w.Vanish()
	w.startDaemon()
	require.Equal(t, w.Device, w.fault().Name)
	w.Return()
	w.requireWorks()
}

func TestBindMountReturnsToo(t *testing.T) {
	w := watch(t, "xfs")
	bound := t.TempDir()
	w.Run("mount", "--bind", filepath.Join(w.folder, "kept"), bound)
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", bound).Run() })
	w.folder = bound
	w.startDaemon()
	w.requireWorks()
	w.Vanish()
	w.Return()
	w.requireWorks()
	require.Equal(t, w.Device+"[/kept]", w.Run("findmnt", "-no", "SOURCE", bound))
}

func TestOnlyTheOwnFileSystemIsMounted(t *testing.T) {
	w := watch(t, "xfs")
	w.Vanish()
	w.Return()
	w.Return()
	require.Contains(t, w.fault().Advice, "have the UUID", "one of them is a clone")
	w.Run("mkfs.xfs", "-q", "-f", w.Device)
	w.fault()
	require.Empty(t, w.remounted)
}

func TestShutDownFileSystemWaitsForItsFiles(t *testing.T) {
	w := watch(t, "xfs")
	file := w.openFile()
	w.Run("xfs_io", "-x", "-c", "shutdown", w.folder)
	require.Equal(t, health.Fault{Name: w.Device, Cause: "cannot write to " + w.folder + ": input/output error"}, w.fault())
	require.Contains(t, w.fault().Advice, "busy")
	require.NoError(t, file.Close())
	w.requireWorks()
	w.Run("xfs_io", "-x", "-c", "shutdown", w.folder)
	w.sensor.Copies.mountedAt = time.Now()
	w.fault()
	require.Len(t, w.remounted, 1, "a disk that fails again at once gets a rest")
}

func TestFullOrUnmountedDiskIsLeftAlone(t *testing.T) {
	w := watch(t, "xfs")
	w.Run("sh", "-c", `for size in 16M 256K 4K; do while fallocate -l $size "$0/fill$((n=n+1))"; do :; done; done`, w.folder)
	w.requireWorks()
	w.Run("umount", w.folder)
	for range 3 {
		require.Contains(t, w.fault().Cause, "not mounted")
	}
	require.False(t, w.copiesFailed)
}

func TestHangingDiskIsOnlyReported(t *testing.T) {
	w := watch(t, "xfs")
	w.Run("fsfreeze", "--freeze", w.folder)
	t.Cleanup(func() { _ = exec.Command("fsfreeze", "--unfreeze", w.folder).Run() })
	// Nothing can write to a frozen device, so the sensor counts the writes of a second one.
	w.Return()
	w.sensor.device.Name, w.sensor.device.Path = filepath.Base(w.Device), w.Device
	waiting, resume := make(chan struct{}), make(chan bool)
	w.sensor.MaxAge = checkInterval // the evidence expires with the first tick
	w.sensor.Tick = func(time.Duration) bool {
		waiting <- struct{}{}
		return <-resume
	}
	go w.sensor.Run()
	<-waiting
	defer close(resume)

	w.Run("dd", "if="+w.Device, "of="+w.Device, "bs=4096", "count=1", "iflag=direct", "oflag=direct")
	resume <- true
	<-waiting
	require.Empty(t, w.monitor.Faults(), "a disk that completes other writes is only busy")

	hung := health.Fault{Member: 1, Component: health.CopiesDisk, Name: w.Device, Uncertain: true, Cause: "a write to " + w.folder + " hangs"}
	w.sensor.MaxAge = 0
	resume <- true
	<-waiting
	require.Equal(t, []health.Fault{hung}, w.monitor.Faults())
	w.Run("fsfreeze", "--unfreeze", w.folder)
	require.Eventually(t, func() bool { return len(w.monitor.Faults()) == 0 }, time.Minute, time.Millisecond)
	require.False(t, w.copiesFailed)
}

func TestSystemDiskIsNamed(t *testing.T) {
	w := watch(t, "ext4")
	w.sensor.Copies = nil
	w.Vanish()
	require.Equal(t, w.Device, w.fault().Name)
	require.Equal(t, w.Device, w.Run("findmnt", "-no", "SOURCE", w.folder), "it stays mounted")
}
