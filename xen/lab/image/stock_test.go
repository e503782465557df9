package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// stockOptions returns options with an empty cache, or skips the test if the tools are missing.
func stockOptions(t *testing.T) Options {
	for _, tool := range []string{"fakeroot", "mke2fs", "debugfs"} {
		if _, err := systemTool(tool); err != nil {
			t.Skipf("no %s here; make stock-deps installs it", tool)
		}
	}
	o := Options{Cache: t.TempDir(), Program: filepath.Join(t.TempDir(), "init"), Mirror: mirror, Say: t.Logf}
	require.NoError(t, os.WriteFile(o.Program, []byte("agent"), 0o755))
	return o
}

// member is a file of an archive, or a symbolic link.
type member struct {
	name, text, link string
	owner            int
}

// seed puts an archive into the cache, where mmdebstrap would.
func seed(t *testing.T, o Options, s system, members ...member) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, m := range members {
		h := &tar.Header{Name: "./" + m.name, Mode: 0o640, Size: int64(len(m.text)), Uid: m.owner, Gid: m.owner}
		if m.link != "" {
			h.Typeflag, h.Linkname = tar.TypeSymlink, m.link
		}
		require.NoError(t, w.WriteHeader(h))
		_, err := w.Write([]byte(m.text))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	require.NoError(t, os.WriteFile(o.archive(s), out.Bytes(), 0o644))
}

// inspect returns what debugfs answers about a file system.
func inspect(t *testing.T, disk, request string) string {
	program, err := systemTool("debugfs")
	require.NoError(t, err)
	out, err := exec.Command(program, "-R", request, disk).Output()
	require.NoError(t, err)
	return string(out)
}

func TestStockGuestDisk(t *testing.T) {
	o := stockOptions(t)
	seed(t, o, stockGuest(), member{name: "etc/redis/redis.conf", text: "port 6379\n", owner: 102})
	s, err := BuildStockGuest(t.Context(), o)
	require.NoError(t, err)

	disk, err := os.Open(s.Path)
	require.NoError(t, err)
	defer disk.Close()
	info, err := disk.Stat()
	require.NoError(t, err)
	require.EqualValues(t, ServiceSize, info.Size())
	mbr := make([]byte, bootSector)
	_, err = disk.ReadAt(mbr, 0)
	require.NoError(t, err)
	require.Equal(t, []byte{0x83, 0, 0, 0, 0, 8, 0, 0, 0, 0xf8, 0x0f, 0}, mbr[450:462], "one partition, from 1 MiB to the end")

	partition := s.Path + "?offset=1048576"
	settings := inspect(t, partition, "cat /etc/redis/redis.conf")
	require.True(t, strings.HasPrefix(settings, "port 6379\n"), "Debian's settings stay")
	require.Contains(t, settings, "appendfsync always\n")
	require.Regexp(t, `Mode: +0640 (?s:.*)User: +102 +Group: +102`, inspect(t, partition, "stat /etc/redis/redis.conf"))
	require.Regexp(t, `User: +0 +Group: +0`, inspect(t, partition, "stat /boot/grub/grub.cfg"))
}

// compressedKernel returns a bzImage whose payload a tool has compressed, or skips the test if the tool is missing.
func compressedKernel(t *testing.T, tool, text string) []byte {
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("no %s here; make stock-deps installs it", tool)
	}
	cmd := exec.Command(tool, "-c")
	cmd.Stdin = strings.NewReader(text)
	packed, err := cmd.Output()
	require.NoError(t, err)
	return bzImage(packed)
}

// Debian 12 compresses its kernel with xz, and Debian 13 with zstd.
func TestKernelCompressions(t *testing.T) {
	for tool, want := range map[string]error{"xz": nil, "zstd": nil, "gzip": errKernel} {
		t.Run(tool, func(t *testing.T) {
			from, to := filepath.Join(t.TempDir(), "vmlinuz"), filepath.Join(t.TempDir(), "vmlinux")
			require.NoError(t, os.WriteFile(from, compressedKernel(t, tool, "kernel"), 0o644))
			require.ErrorIs(t, unpackKernel(t.Context(), from, to), want)
			if want == nil {
				kernel, err := os.ReadFile(to)
				require.NoError(t, err)
				require.Equal(t, "kernel", string(kernel))
			}
		})
	}
}

// A new build of the agent must not cost a new image, and with it new saved states.
func TestStockImageOutlivesTheAgent(t *testing.T) {
	o := stockOptions(t)
	var xen bytes.Buffer
	require.NoError(t, gzip.NewWriter(&xen).Close())
	seed(t, o, stockHost(DefaultXen), member{name: "boot/xen-4.17-amd64.gz", text: xen.String()}, member{name: "etc/default/xen"},
		member{name: "boot/vmlinuz-6", text: string(compressedKernel(t, "xz", "kernel"))}, member{name: "vmlinuz", link: "boot/vmlinuz-6"}, member{name: "initrd.img"})
	first, err := BuildStock(t.Context(), o, DefaultXen, 16<<20)
	require.NoError(t, err)
	require.Equal(t, "agent", inspect(t, first.Root(), "cat /init"))
	kernel, err := os.ReadFile(first.Kernel())
	require.NoError(t, err)
	require.Equal(t, "kernel", string(kernel), "Xen gets it uncompressed")

	require.NoError(t, os.WriteFile(o.Program, []byte("newer agent"), 0o755))
	second, err := BuildStock(t.Context(), o, DefaultXen, 16<<20)
	require.NoError(t, err)
	require.Equal(t, first.Key, second.Key)
	larger, err := BuildStock(t.Context(), o, DefaultXen, 32<<20)
	require.NoError(t, err)
	require.NotEqual(t, first.Key, larger.Key)

	_, err = BuildStock(t.Context(), o, "4.11", 16<<20)
	require.ErrorIs(t, err, ErrXen)
}

// Debian has absolute links, such as /etc/resolv.conf. They must not lead a build to this computer's files.
func TestStockBuildStaysInItsTree(t *testing.T) {
	o := stockOptions(t)
	outside := filepath.Join(t.TempDir(), "resolv.conf")
	require.NoError(t, os.WriteFile(outside, []byte("mine"), 0o644))
	seed(t, o, stockGuest(), member{name: "etc/redis/redis.conf"}, member{name: "etc/resolv.conf", link: outside})
	_, err := BuildStockGuest(t.Context(), o)
	require.ErrorContains(t, err, "etc/resolv.conf")
	text, err := os.ReadFile(outside)
	require.NoError(t, err)
	require.Equal(t, "mine", string(text))
	left, err := filepath.Glob(filepath.Join(o.Cache, "images", "*"))
	require.NoError(t, err)
	require.Empty(t, left)
}
