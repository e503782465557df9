package qualify

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestImage(t *testing.T) {
	root, folder := t.TempDir(), t.TempDir()
	write := func(name string, content []byte) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), content, 0o644))
	}
	build := func() error { return buildImage(t.Context(), root, "6.1", folder) }
	require.ErrorContains(t, build(), "If the running kernel was removed, reboot the host first")
	write("lib/modules/6.1/vmlinuz", []byte("the kernel"))
	require.ErrorContains(t, build(), "It belongs to the package holdfast")
	write(program, []byte("the program"))
	write("lib/modules/6.1/modules.dep", []byte("k/not-xen-blkfront.ko:\nk/xen_netfront.ko.gz: k/middle.ko k/first.ko\n"))
	require.ErrorContains(t, build(), "the kernel 6.1 has no driver xen-blkfront")
	require.NoFileExists(t, filepath.Join(folder, kernelFile))

	write("lib/modules/6.1/modules.builtin", []byte("k/xen-blkfront.ko\n"))
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	_, _ = packer.Write(bytes.Repeat([]byte("netfront "), 20))
	require.NoError(t, packer.Close())
	for name, content := range map[string][]byte{"xen_netfront.ko.gz": packed.Bytes(), "middle.ko": nil, "first.ko": nil} {
		write("lib/modules/6.1/k/"+name, content)
	}
	modules := func() []string {
		require.NoError(t, build())
		ramdisk, err := os.ReadFile(filepath.Join(folder, ramdiskFile))
		require.NoError(t, err)
		require.Contains(t, string(ramdisk), "the program")
		return regexp.MustCompile(`modules/[\w.-]+|netfront netfront netfront.*netfront`).FindAllString(string(ramdisk), -1)
	}
	found := modules()
	require.Equal(t, []string{"modules/00-first.ko", "modules/01-middle.ko", "modules/02-xen_netfront.ko"}, found[:3])
	require.Len(t, found, 4, "the module was decompressed")
	t.Setenv("PATH", "")
	require.Equal(t, "modules/02-xen_netfront.ko.gz", modules()[2], "without gzip, that is left to the guest")
}

func TestCountLost(t *testing.T) {
	path := filepath.Join(t.TempDir(), "blocks")
	lost := func(last uint64) uint32 {
		n, err := countLost(path, last)
		require.NoError(t, err)
		return n
	}
	require.EqualValues(t, 7, lost(7), "the whole file")
	var ring [ringBlocks * blockBytes]byte
	const last = keptBlocks + 100
	for number := range uint64(last) {
		content, offset := block(number + 1)
		copy(ring[offset:], content)
	}
	require.NoError(t, os.WriteFile(path, ring[:], 0o600))
	require.Zero(t, lost(last))
	require.EqualValues(t, 2, lost(last+2), "their places have older blocks")
	require.NoError(t, writeBlock(path, last+1))
	require.Zero(t, lost(last), "a block that was written but not reported overwrites none that counts")
}
