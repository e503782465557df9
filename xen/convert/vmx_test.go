package convert

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/convert/exporttest"
)

const testVMX = "config.version = \"8\"\r\n" + `displayName = "ERP |22live|22"
guestOS = "windows2022srvNext-64"
firmware = "efi"
MEMSIZE = "4096"
numvcpus = 2 # without quotes
uuid.bios = "56 4d 01 02 03 04 05 06-07 08 09 0a 0b 0c 0d 0e"
bios.hddOrder = "scsi0:10"
scsi0:10.present = "TRUE"
scsi0:10.fileName = "/vmfs/volumes/5510090f/erp/flat.vmdk"
scsi0:2.present = "true"
scsi0:2.fileName = "D:\VMs\split.vmdk"
sata0:0.present = "TRUE"
sata0:0.fileName = "single.vmdk"
sata0:1.present = "TRUE"
sata0:1.deviceType = "cdrom-image"
ide0:0.present = "FALSE"
ide0:0.fileName = "removed.vmdk"
ethernet0.present = "TRUE"
ethernet0.networkName = "VM Network"
ethernet0.generatedAddress = "00:50:56:8d:1e:c9"
ethernet2.present = "TRUE"
ethernet2.addressType = "static"
ethernet2.address = "00:50:56:00:00:02"
ethernet2.startConnected = "FALSE"
`

// vmwareFolder writes the disks of testVMX. The split one has two sparse extents.
func vmwareFolder(t *testing.T) (folder string, disks [][]byte) {
	folder, disks = t.TempDir(), [][]byte{exporttest.Disk("x."), exporttest.Disk("x.xx"), exporttest.Disk(".x")}
	convert := func(content []byte, format, name string) {
		write(t, folder, "disk.raw", content)
		qemuImg(t, folder, "convert -f raw -O vmdk -o subformat="+format+" disk.raw "+name)
	}
	convert(disks[0], "monolithicFlat", "flat.vmdk")
	convert(disks[1][:3<<20], "twoGbMaxExtentSparse", "one.vmdk")
	convert(disks[1][3<<20:], "twoGbMaxExtentSparse", "two.vmdk")
	write(t, folder, "split.vmdk", []byte("parentCID=ffffffff\nRW 6144 SPARSE \"one-s001.vmdk\"\nRW 2048 SPARSE \"two-s001.vmdk\"\n"))
	convert(disks[2], "monolithicSparse", "single.vmdk")
	return folder, disks
}

func TestVMX(t *testing.T) {
	folder, disks := vmwareFolder(t)
	write(t, folder, "single-000001.vmdk", nil)
	got, err := load(t, nil, "", write(t, folder, "erp.vmx", []byte(testVMX)))
	requireDisks(t, got, err, disks...)
	require.Equal(t, []any{"ERP-live", "windows", true, uint64(4096), uint64(2), "564d0102-0304-0506-0708-090a0b0c0d0e"},
		[]any{got.Name, got.OS, got.UEFI, got.MemoryMiB, got.VCPUs, got.UUID})
	require.Equal(t, []NIC{{MAC: "00:50:56:8d:1e:c9", Network: "VM Network"}, {MAC: "00:50:56:00:00:02", Unplugged: true}}, got.NICs)
	require.Regexp(t, "5510090f/erp/flat.vmdk.* is a present copy.*single.vmdk has the snapshot", strings.Join(got.Problems, " "))
	require.Contains(t, strings.Join(got.BootWarnings(got.Config(nil)), " "), "--os windows-2025")
}

func TestVMXThatWasNotShutDownHasAProblem(t *testing.T) {
	folder := t.TempDir()
	qemuImg(t, folder, "create -f vmdk db.vmdk 1M")
	config := "config.version = 8\nsata0:0.present = TRUE\nsata0:0.fileName = \"" + folder + "/db.vmdk\"\n"
	requireProblem(t, "suspended", "", write(t, folder, "db.vmx", []byte(config+`checkpoint.vmState = "db.vmss"`)))
	path := write(t, folder, "db.vmx", []byte(config))
	requireProblem(t, "", "", path)
	require.NoError(t, os.Mkdir(path+".lck", 0o700))
	requireProblem(t, "locked", "", path)
}

func TestVMXIsRefusedWithItsCause(t *testing.T) {
	folder, _ := vmwareFolder(t)
	outside := write(t, t.TempDir(), "secret-flat.vmdk", make([]byte, 512))
	require.NoError(t, os.Symlink(outside, filepath.Join(folder, "link-flat.vmdk")))
	for _, c := range []struct{ setting, descriptor, want string }{
		{setting: `vtpm.present = "TRUE"`, want: "virtual TPM"},
		{setting: `encryption.keySafe = "vmware:key"`, want: "encrypted"},
		{setting: `config.version = ""`, want: "no configuration of VMware"},
		{setting: `scsi0:2.fileName = "gone.vmdk"`, want: `disk scsi0:2: "gone.vmdk" is missing`},
		{setting: `scsi0:2.fileName = "/other/flat.vmdk"`, want: `two files named "flat.vmdk"`},
		{setting: `scsi0:2.fileName = "/vmfs/devices/genscsi/mpx"`, want: "device of its host"},
		{descriptor: "parentCID=1234abcd\nRW 1 VMFSSPARSE \"x\"", want: "snapshot"},
		{descriptor: `RW 1 VMFSRDM "lun-rdmp.vmdk"`, want: "raw device"},
		{descriptor: `RW 1 VMFS "` + outside + `"`, want: `"secret-flat.vmdk" is missing`},
		{descriptor: `RW 1 VMFS "link-flat.vmdk"`, want: "a link"},
		{descriptor: `RW 99999 VMFS "disk.raw"`, want: "truncated"},
		{descriptor: `RW 1 SPARSE "one.vmdk"`, want: "damaged"},
		{descriptor: "nothing", want: "no VMDK descriptor"},
	} {
		if c.descriptor != "" {
			write(t, folder, "split.vmdk", []byte(c.descriptor))
		}
		_, err := load(t, nil, "", write(t, folder, "erp.vmx", []byte(testVMX+c.setting)))
		require.ErrorContains(t, err, c.want)
	}
}

func TestFirmwareOfImagesIsDetected(t *testing.T) {
	for _, c := range []struct {
		partitions []string
		uefi       bool
	}{{nil, false}, {[]string{efiSystemPartition}, true}, {[]string{efiSystemPartition, biosBootPartition}, false}} {
		folder, disk := t.TempDir(), make([]byte, 1<<20)
		copy(disk[sector:], "EFI PART")
		for i, kind := range c.partitions {
			copy(disk[2*sector+128*i:], kind)
		}
		write(t, folder, "disk.raw", disk)
		qemuImg(t, folder, "convert -f raw -O vpc -o force_size=on disk.raw disk.vhd")
		for _, name := range []string{"disk.raw", "disk.vhd"} {
			got, err := load(t, nil, "", filepath.Join(folder, name))
			requireDisks(t, got, err, disk)
			require.Equal(t, c.uefi, got.UEFI, name)
		}
	}
}

func FuzzVMX(f *testing.F) {
	f.Add(testVMX)
	f.Fuzz(func(t *testing.T, text string) {
		var vm VM
		if settings := parseVMX(text); settings.describe(&vm) == nil {
			require.Equal(t, guestName(vm.Name), vm.Name)
			require.Equal(t, settings.drives(), settings.drives(), "the order does not depend on that of a map")
		}
	})
}
