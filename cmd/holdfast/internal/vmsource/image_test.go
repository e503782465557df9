package vmsource

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/cmd/holdfast/internal/vmsource/exporttest"
)

func qemuImg(t *testing.T, folder, args string) {
	t.Helper()
	exporttest.Run(t, folder, "qemu-img", strings.Fields(args)...)
}

func TestImages(t *testing.T) {
	folder, disk := t.TempDir(), exporttest.Disk("x..x")
	write(t, folder, "disk.raw", disk)
	for name, options := range map[string]string{
		"a.qcow2": "qcow2", "compressed.qcow2": "qcow2 -c", "a.vhd": "vpc -o force_size", "fixed.vhd": "vpc -o force_size,subformat=fixed",
		"a.vhdx": "vhdx -o block_size=1M", "a.vmdk": "vmdk", "stream.vmdk": "vmdk -o subformat=streamOptimized",
	} {
		t.Run(name, func(t *testing.T) {
			qemuImg(t, folder, "convert -f raw -O "+options+" disk.raw "+name)
			path := filepath.Join(folder, name)
			got, err := load(t, nil, "", path, filepath.Join(folder, "disk.raw"))
			requireDisks(t, got, err, disk, disk)
			require.Less(t, got.allocated, int64(5<<20), "the holes are kept")

			whole := read(t, path)
			for _, length := range []int{len(whole) - 100<<10, len(whole) / 2} {
				require.NoError(t, os.Truncate(path, int64(length)))
				if got, err := load(t, nil, "", path); err == nil { // only padding may be lost
					requireDisks(t, got, err, disk)
				}
			}
		})
	}
}

// A guest can write any header to its raw disk.
func TestRawImageIsNotProbed(t *testing.T) {
	folder := t.TempDir()
	qemuImg(t, folder, "create -f qcow2 -u -b other -F raw disk.raw 1M")
	path := filepath.Join(folder, "disk.raw")
	require.NoError(t, os.Truncate(path, 1<<20))
	got, err := load(t, nil, "", path)
	requireDisks(t, got, err, read(t, path))
	got, err = load(t, nil, "raw", write(t, folder, "volume", read(t, path)))
	requireDisks(t, got, err, read(t, path))
}

func TestImagesThatReferToOtherFiles(t *testing.T) {
	folder := t.TempDir()
	qemuImg(t, folder, "create -f vmdk base.vmdk 1M")
	for _, c := range []struct{ name, options, want string }{
		{"backed.qcow2", "qcow2 -b base.vmdk -F vmdk", "backing file"},
		{"external.qcow2", "qcow2 -o data_file=data", "data is in other files"},
		{"child.vmdk", "vmdk -b base.vmdk -F vmdk", "backing file"},
		{"flat.vmdk", "vmdk -o subformat=monolithicFlat", "data is in other files"},
		{"split.vmdk", "vmdk -o subformat=twoGbMaxExtentSparse", "data is in other files"},
	} {
		qemuImg(t, folder, "create -f "+c.options+" "+c.name+" 1M")
		_, err := load(t, nil, "", filepath.Join(folder, c.name))
		require.ErrorContains(t, err, c.want, c.name)
	}
	_, err := load(t, nil, "", filepath.Join(folder, "split-s001.vmdk"))
	require.ErrorContains(t, err, "data is in other files")

	qemuImg(t, folder, "create -f vpc child.vhd 1M") // qemu-img cannot write one with a parent
	vhd := read(t, folder, "child.vhd")
	vhd[63], vhd[len(vhd)-sector+63] = 4, 4
	_, err = load(t, nil, "", write(t, folder, "child.vhd", vhd))
	require.ErrorContains(t, err, "backing file")
}

func TestUnusableFiles(t *testing.T) {
	folder := t.TempDir()
	text := write(t, folder, "notes", []byte(strings.Repeat("no VM ", 200)))
	for want, paths := range map[string][]string{
		"needs --format raw":      {text},
		"only images":             {text, text},
		"it is a directory":       {folder},
		"no such file":            {filepath.Join(folder, "gone")},
		"image must be a file":    {Stdin, Stdin},
		"the package qemu-utils":  {write(t, folder, "disk.raw", make([]byte, 512))},
		"the footer of a VHD, so": {write(t, folder, "disk.vhd", make([]byte, 512))},
	} {
		t.Setenv("PATH", folder)
		_, err := load(t, nil, "", paths...)
		require.ErrorContains(t, err, want)
	}
}
