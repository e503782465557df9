package daemon_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestDiskUnderTools has programs of others use a guest's disk. Those that are not installed are left out, and said so: make disk-deps installs them.
func TestDiskUnderTools(t *testing.T) {
	if testing.Short() {
		t.Skip("make disk-test runs it")
	}
	p := daemontest.Start(t)
	const size = 64 << 20
	p.A.ProtectDisk("db", "ha", size)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	socket, folder := p.A.Disk("db"), t.TempDir()
	uri := "nbd+unix:///db?socket=" + socket
	image, back := filepath.Join(folder, "image"), filepath.Join(folder, "back")
	mounted := filepath.Join(folder, "nbd")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, size))
	require.NoError(t, os.WriteFile(mounted, nil, 0o600))
	for _, name := range []string{"nbdinfo", "nbdcopy", "qemu-img", "fio", "mke2fs"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip(name, "is not installed: make disk-deps")
		}
	}
	for _, use := range []struct {
		name    string
		command []string
		says    string
	}{
		{"nbdinfo tells what it is", []string{"nbdinfo", uri}, "export-size: 67108864 (64M)"},
		{"mke2fs makes a file system", []string{"mke2fs", "-q", "-t", "ext4", "-d", "/usr/lib/ssl", image}, ""},
		{"nbdcopy fills it", []string{"nbdcopy", "--flush", image, uri}, ""},
		{"nbdcopy reads it", []string{"nbdcopy", uri, back}, ""},
		{"cmp finds no difference", []string{"cmp", image, back}, ""},
		{"e2fsck is content", []string{"e2fsck", "-f", "-n", back}, ""},
		{"qemu-img compares it", []string{"qemu-img", "compare", "-f", "raw", "-F", "raw", image, uri}, "Images are identical."},
		{"qemu-io writes and reads patterns", []string{
			"qemu-io", "-f", "raw", "-c", "write -P 7 512 1536", "-c", "write -f -P 9 1M 3M", "-c", "flush",
			"-c", "read -P 7 512 1536", "-c", "read -P 9 1M 3M", uri,
		}, "read 3145728/3145728 bytes"},
		{"fio verifies what it wrote", []string{
			"fio", "--name=verify", "--ioengine=nbd", "--uri=" + uri, "--rw=randwrite", "--bsrange=512-64k", "--blockalign=512", "--iodepth=16", "--size=64m",
			"--io_size=48m", "--verify=crc32c", "--verify_fatal=1", "--fsync=64",
		}, "err= 0"},
	} {
		t.Run(use.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			command := exec.CommandContext(ctx, use.command[0], use.command[1:]...)
			command.Dir = folder // fio leaves a file behind
			said, err := command.CombinedOutput()
			require.NoError(t, err, "%s", said)
			require.Contains(t, string(said), use.says)
		})
	}
}
