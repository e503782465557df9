package convert

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"holdfast/xen/convert/exporttest"
	"holdfast/xen/hypervisor/xlcfg"
)

type tarMember = exporttest.Member

func gzipped(content []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.HuffmanOnly)
	_, _ = w.Write(content)
	_ = w.Close()
	return out.Bytes()
}

func zstdCompressed(t testing.TB, content []byte) []byte {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	return w.EncodeAll(content, nil)
}

func TestXVA(t *testing.T) {
	system, data := exporttest.Disk(".x..."), bytes.Repeat([]byte{7}, 1536)
	plain := exporttest.Tar(t, exporttest.XVA(system, data)...)
	for name, archive := range map[string][]byte{"plain": plain, "gzip": gzipped(plain), "zstd": zstdCompressed(t, plain)} {
		t.Run(name, func(t *testing.T) {
			got, err := piped(t, archive)
			requireDisks(t, got, err, system, data)
			require.Less(t, got.allocated, int64(3<<19), "the holes are kept")
			require.Equal(t, VM{
				Name: "Mail-old", UUID: exporttest.UUID, Type: "hvm", MemoryMiB: 64, VCPUs: 2,
				NICs: []NIC{{MAC: exporttest.MAC, Network: "Network 0"}}, Disks: []Disk{{"xvda", 5 << 20}, {"xvdb", 1536}},
			}, got.VM)
			_, err = piped(t, archive[:len(archive)/2])
			require.ErrorContains(t, err, "standard input is truncated")
		})
	}
}

func TestXVAOfXVAImg(t *testing.T) {
	folder, disk := t.TempDir(), exporttest.Disk("..x..")
	write(t, folder, "disk", disk)
	write(t, folder, "ova.xml", exporttest.Metadata([]int{len(disk)}, nil).Content)
	require.NoError(t, os.Mkdir(filepath.Join(folder, "Ref:10"), 0o700))
	exporttest.Run(t, folder, "xva-img", "disk-import", "Ref:10", "disk")
	exporttest.Run(t, folder, "xva-img", "package", "vm.xva", "./ova.xml", "./Ref:10/")
	got, err := load(t, nil, "", filepath.Join(folder, "vm.xva"))
	requireDisks(t, got, err, disk)
}

// An empty chunk takes a number and no space. A number that is left out takes a MiB.
func TestXVAEmptyChunks(t *testing.T) {
	disk := exporttest.Disk("x..x")
	chunk := func(number int, data []byte) []tarMember {
		return exporttest.Chunk("Ref:10", number, data, number%2 == 0)
	}
	got, err := piped(t, exporttest.Tar(t, slices.Concat([]tarMember{exporttest.Metadata([]int{len(disk)}, nil)},
		chunk(0, disk[:1<<20]), chunk(2, nil), chunk(3, nil), chunk(5, disk[3<<20:]))...))
	requireDisks(t, got, err, disk)
}

func TestXVADescriptions(t *testing.T) {
	disk := bytes.Repeat([]byte{7}, 512)
	describe := func(fields []string, objects ...string) *imported {
		got, err := piped(t, exporttest.Tar(t, slices.Concat([]tarMember{exporttest.Metadata([]int{512}, fields, objects...)},
			exporttest.Chunk("Ref:91", 0, make([]byte, 512), false), exporttest.Chunk("Ref:10", 0, disk, false))...))
		requireDisks(t, got, err, disk)
		return got
	}
	windows := describe([]string{"HVM_boot_params", exporttest.Struct("firmware", "uefi"), "reference_label", "windows-server-2019-64bit"})
	require.True(t, windows.UEFI && windows.Machine().IsWindows())

	config := describe([]string{"platform", exporttest.Struct("timeoffset", "-18000")}).Config(nil)
	require.Contains(t, config, `rtc_timeoffset = "-18000"`)
	require.NoError(t, xlcfg.Check(config))

	pv := describe([]string{"HVM_boot_policy", "", "PV_args", "quiet", "PV_kernel", "/etc/shadow", "name_label", "../../x", "uuid", `"`})
	require.Equal(t, []string{"pv", "quiet", "x", ""}, []string{pv.Type, pv.KernelArgs, pv.Name, pv.UUID})
	require.NotContains(t, pv.Config(nil), "shadow")

	withSnapshot := describe(nil, exporttest.Object("VM", "Ref:90", "is_a_snapshot", "<boolean>1</boolean>", "name_label", "yesterday"),
		exporttest.Object("VDI", "Ref:91", "virtual_size", "512"), exporttest.Object("VBD", "Ref:92", "VM", "Ref:90", "type", "Disk", "VDI", "Ref:91"))
	require.Equal(t, "Mail-old", withSnapshot.Name)
	require.Equal(t, []string{"The VM's snapshots are not imported."}, withSnapshot.Warnings)
}

func TestXVADiskNames(t *testing.T) {
	const userdevice = "userdevice</name><value>"
	for policy, want := range map[string][]Disk{"BIOS order": {{"xvda", 512}, {"xvdab", 512}}, "": {{"xvdb", 512}, {"xvdac", 512}}} {
		metadata := replace(exporttest.Metadata([]int{512, 512}, []string{"HVM_boot_policy", policy}), userdevice+"0", userdevice+"1", userdevice+"1", userdevice+"28")
		s, err := Open(t.Context(), []string{Stdin}, "", bytes.NewReader(exporttest.Tar(t, metadata)))
		require.NoError(t, err)
		require.Equal(t, want, s.Disks)
	}
}

func TestXVARefusals(t *testing.T) {
	good := exporttest.XVA(exporttest.Disk("xx"))
	metadata, first, last := good[:1], good[1:3], good[3:]
	only := func(m tarMember) []tarMember { return []tarMember{m} }
	chunk := func(number int, data []byte) []tarMember { return exporttest.Chunk("Ref:10", number, data, true) }
	for name, c := range map[string]struct {
		members [][]tarMember
		want    string
	}{
		"wrong XXH64":        {[][]tarMember{metadata, first[:1], only(tarMember{Name: first[1].Name, Content: last[1].Content}), last}, "checksum is wrong"},
		"wrong SHA-1":        {[][]tarMember{metadata, first[:1], chunk(0, nil)[1:], last}, `chunk "Ref:10/00000000" of disk xvda: its checksum is wrong`},
		"no checksum":        {[][]tarMember{metadata, first[:1], last}, "has no checksum"},
		"no last checksum":   {[][]tarMember{metadata, first, last[:1]}, "truncated"},
		"no last chunk":      {[][]tarMember{metadata, first}, "disk xvda ends after 1048576 of 2097152 bytes"},
		"only metadata":      {[][]tarMember{metadata}, "disk xvda ends after 0"},
		"chunk twice":        {[][]tarMember{metadata, first, first, last}, "out of order"},
		"chunk beyond":       {[][]tarMember{metadata, first, chunk(99999999, []byte{1})}, "beyond the end"},
		"short chunk":        {[][]tarMember{metadata, chunk(0, []byte{1}), last}, "is not the last one"},
		"long chunk":         {[][]tarMember{metadata, chunk(0, make([]byte, 2<<20))}, "at most 1048576"},
		"data in padding":    {[][]tarMember{only(exporttest.Metadata([]int{512}, nil)), first}, "beyond the end"},
		"parent path":        {[][]tarMember{good, only(tarMember{Name: "Ref:10/../../x"})}, "leaves the archive"},
		"absolute path":      {[][]tarMember{metadata, only(tarMember{Name: "/etc/x"})}, "leaves the archive"},
		"symbolic link":      {[][]tarMember{metadata, only(tarMember{Name: "Ref:10", Type: tar.TypeSymlink})}, "is a link"},
		"hard link":          {[][]tarMember{metadata, only(tarMember{Name: "x", Type: tar.TypeLink})}, "is a link"},
		"TPM":                {[][]tarMember{only(exporttest.Metadata([]int{512}, nil, exporttest.Object("VTPM", "Ref:9", "VM", "Ref:1")))}, "virtual TPM"},
		"two VMs":            {[][]tarMember{only(exporttest.Metadata([]int{512}, nil, exporttest.Object("VM", "Ref:9")))}, "2 VMs"},
		"no disk":            {[][]tarMember{only(exporttest.Metadata(nil, nil))}, "has 0 disks"},
		"negative size":      {[][]tarMember{only(exporttest.Metadata([]int{-512}, nil))}, "whole sectors"},
		"options in the MAC": {[][]tarMember{only(replace(good[0], "44:55", "44:55,script=/x"))}, "not a unicast MAC address"},
		"broken XML":         {[][]tarMember{only(replace(good[0], "</data>", ""))}, `"ova.xml" is not valid`},
		"too much XML":       {[][]tarMember{only(replace(good[0], "<data>", "<data>"+strings.Repeat("<value/>", maxXMLItems)))}, "tags and attributes"},
		"another archive":    {[][]tarMember{only(tarMember{Name: "README"})}, "an XVA begins with ova.xml"},
		"empty archive":      {nil, "is not an XVA"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := piped(t, exporttest.Tar(t, slices.Concat(c.members...)...))
			require.ErrorContains(t, err, c.want)
		})
	}

	compressed := gzipped(exporttest.Tar(t, exporttest.XVA(make([]byte, 512))...))
	compressed[len(compressed)-6] ^= 1 // its CRC is all that covers ova.xml
	_, err := piped(t, compressed)
	require.ErrorContains(t, err, "invalid checksum")
}
