package tools

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Disk is a loop device with a file system. It can vanish, and return under another name.
type Disk struct {
	Device string // under which it has appeared last

	t     testing.TB
	image string
}

// MountDisk mounts a new one with xfs or ext4 at a folder. It skips a test that cannot have loop devices.
func MountDisk(t testing.TB, kind, folder string) *Disk {
	t.Helper()
	if os.Geteuid() != 0 || exec.Command("losetup", "--find").Run() != nil {
		t.Skip("loop devices need root")
	}
	d := &Disk{t: t, image: filepath.Join(t.TempDir(), "disk")}
	require.NoError(t, os.WriteFile(d.image, nil, 0o600))
	// With a size of its own, a search for it reads no other device of the machine.
	require.NoError(t, os.Truncate(d.image, 320<<20+4096*(1+2*rand.Int64N(4096))))
	d.Run(Program(t, "mkfs."+kind), "-q", d.image)
	d.Return()
	require.NoError(t, os.MkdirAll(folder, 0o700))
	d.Run("mount", "-o", "noatime", d.Device, folder)
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", folder).Run() }) // the test may have left it unmounted
	return d
}

// Run returns the output of a program that has to succeed.
func (d *Disk) Run(program string, args ...string) string {
	d.t.Helper()
	output, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(d.t, err, "%s: %s", program, output)
	return strings.TrimSpace(string(output))
}

// Vanish takes all sectors from the device at one instant, so that its I/O fails. A mounted loop device cannot be removed.
func (d *Disk) Vanish() {
	d.t.Helper()
	device, err := os.Open(d.Device)
	require.NoError(d.t, err)
	defer device.Close()
	require.NoError(d.t, unix.IoctlLoopSetStatus64(int(device.Fd()), &unix.LoopInfo64{Sizelimit: 1})) // less than a sector
}

// Return attaches the disk's data to a new device.
func (d *Disk) Return() {
	d.t.Helper()
	device := d.Run("losetup", "--find", "--show", d.image)
	d.t.Cleanup(func() { d.Run("losetup", "--detach", device) })
	d.Device = device
}
