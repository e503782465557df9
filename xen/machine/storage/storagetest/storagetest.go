// Package storagetest gives tests disks of their own, as loop devices on sparse files.
package storagetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/machine/program"
)

// Need skips a test unless some programs are installed.
func Need(t *testing.T, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			require.Empty(t, os.Getenv("HOLDFAST_REQUIRE_TOOLS"), "%v: run make test-deps", err)
			t.Skip(err)
		}
	}
}

// takeTurn waits until no other test program has disks, and keeps them out until this one ends. Their lsblk opens all block devices,
// and the kernel does not delete a partition that is open.
var takeTurn = sync.OnceValue(func() error {
	lock, err := unix.Open(filepath.Join(os.TempDir(), "holdfast-storagetest.lock"), unix.O_CREAT|unix.O_RDONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	return unix.Flock(lock, unix.LOCK_EX)
})

// NewDisk returns the path of a blank disk. It skips the test on a machine that cannot have one.
func NewDisk(t *testing.T, gib int64) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("loop devices need root")
	}
	if program.Runner(program.Exec).Do("findmnt", "--types", "devtmpfs", "/dev") != nil {
		t.Skip("partitions do not appear in this container's /dev")
	}
	Need(t, "sfdisk", "mkfs.xfs", "mkfs.ext4")
	require.NoError(t, takeTurn())
	file := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, gib<<30))
	output, err := program.Exec("", "losetup", "--find", "--show", "--partscan", file)
	if err != nil {
		t.Skip(err)
	}
	disk := strings.TrimSpace(output)
	t.Cleanup(func() { Run(t, "losetup", "--detach", disk) })
	return disk
}

// Run runs a program that must succeed, and returns its output.
func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	output, err := program.Exec("", name, args...)
	require.NoError(t, err)
	return output
}

// Mounted calls use while a device is mounted.
func Mounted(t *testing.T, device string, use func(dir string)) {
	t.Helper()
	dir := t.TempDir()
	Run(t, "mount", device, dir)
	defer unmount(t, device, dir)
	use(dir)
}

func unmount(t *testing.T, device, dir string) {
	t.Helper()
	Run(t, "umount", dir)
	// A mount namespace that another test has made meanwhile keeps the file system mounted, and writes to it when it ends.
	require.Eventually(t, func() bool {
		fd, err := unix.Open(device, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
		return err == nil && unix.Close(fd) == nil
	}, time.Minute, 10*time.Millisecond, "%s is still mounted", device)
}

// Files are texts by their paths, which begin with a slash.
type Files map[string]string

// WriteTo creates the files below a directory.
func (files Files) WriteTo(t *testing.T, dir string) {
	t.Helper()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(dir+name), 0o755))
		require.NoError(t, os.WriteFile(dir+name, []byte(text), 0o644))
	}
}

// Store creates the files in the file system on a device.
func (files Files) Store(t *testing.T, device string) {
	t.Helper()
	Mounted(t, device, func(dir string) { files.WriteTo(t, dir) })
}

// ReadAll returns the files below a directory.
func ReadAll(t *testing.T, dir string) Files {
	t.Helper()
	files := Files{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		files[strings.TrimPrefix(path, dir)] = string(text)
		return err
	}))
	return files
}

// Load returns the files in the file system on a device.
func Load(t *testing.T, device string) (files Files) {
	t.Helper()
	Mounted(t, device, func(dir string) { files = ReadAll(t, dir) })
	return files
}
