package lab_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
)

// uefiFiles returns a folder with what testdata/uefi-disks.sh makes.
func (l twinLab) uefiFiles(firmware string) string {
	built := regexp.MustCompile(`(?m)^image \w+ in (.+)$`).FindStringSubmatch(l.ok("build", "--witness", "--guests", "hvm"))
	require.NotNil(l, built)
	files, folder := image.Image{Dir: built[1]}, l.TempDir()
	options := "holdfast.role=guest holdfast.ip=" + lab.GuestAddress(0) + "/24 pci=noearly loglevel=4 panic=1 init_on_free=1 console=hvc0 " + agent.LeanKernel
	out, err := exec.Command("sh", "testdata/uefi-disks.sh", folder, firmware, files.Packed(), files.Guest(), options).CombinedOutput()
	require.NoError(l, err, "%s", out)
	return folder
}

// firmwarePackage returns the path of holdfast-firmware, or skips the test.
func firmwarePackage(t *testing.T) string {
	needLab(t)
	found, _ := filepath.Glob("../../out/holdfast-firmware_*.deb")
	if len(found) == 0 {
		t.Skip(`there is no firmware: run "make firmware"`)
	}
	return found[0]
}

func (l twinLab) installFirmware(host, files string) {
	l.ok("push", host, filepath.Join(files, "firmware.tar"), "/root/firmware.tar")
	l.ok("exec", host, "tar -x -C / -f /root/firmware.tar")
}

// TestUEFIGuestFailsOver: a created VM whose only boot loader is \EFI\debian\grubx64.efi boots on the other host at level ha, and continues
// on the first at level ft.
func TestUEFIGuestFailsOver(t *testing.T) {
	firmware := firmwarePackage(t)
	const patient = "patience = 20\n"
	const settings = patient + "[disks]\ntimeout-seconds = 300\n"
	l := newTwinPoolWith(t, map[string]string{"a": settings, "b": settings, "w": patient}, "--guests", "hvm")
	files := l.uefiFiles(firmware)
	holdfast := func(host, command string) { l.ok("exec", host, "holdfast "+command+" --when-ready --within 15m") }
	const create = "create db --firmware uefi --disk 32M --memory 384M --level ha"

	l.installFirmware("a", files)
	require.Contains(t, l.ok("exec", "a", "! holdfast "+create+" --when-ready"), "b could not boot db: its UEFI firmware")
	l.installFirmware("b", files)
	holdfast("a", create)

	// This stands in for an installer.
	holdfast("a", "stop db --timeout 0")
	l.ok("push", "a", filepath.Join(files, "debian.img"), "/root/debian.img")
	l.ok("exec", "a", "dd if=/root/debian.img of=$(find /var/lib/holdfast/ -name xvda.raw) bs=1M conv=notrunc,fsync && rm /root/debian.img")
	holdfast("a", "keep-copy db --on a --confirm db")
	first := l.boot("b", 0)
	l.await("a", "holdfast status")

	l.ok("power", "a", "off")
	second := l.boot("b", 0)
	require.NotEqual(t, first, second, "the guest has booted on b")

	// A lab host keeps no installed file across a boot.
	l.ok("power", "a", "on")
	l.await("b", "holdfast status | grep holdfast-firmware")
	l.installFirmware("a", files)
	l.await("b", "holdfast status")
	holdfast("b", "protect db ft")
	l.await("b", "holdfast status")
	l.ok("power", "b", "off")
	require.Equal(t, second, l.boot("a", 0), "the guest continues on a")

	l.ok("exec", "a", "xl trigger db power")
	l.await("a", "! xl domid db")
}

// TestUEFIFindsLoaders: the disks have damaged boot loaders, so the firmware names each that it tries, until it starts the disc.
func TestUEFIFindsLoaders(t *testing.T) {
	firmware := firmwarePackage(t)
	l := newTwinLab(t, "--hosts", "1", "--guests", "hvm")
	files := l.uefiFiles(firmware)
	l.installFirmware("a", files)
	for _, name := range []string{"first.img", "second.img", "disc.iso"} {
		l.ok("push", "a", filepath.Join(files, name), "/root/"+name)
	}
	const config = `name = "%[1]s"; boot = "%[1]s"; serial = "file:/root/%[1]s.log"
type = "hvm"; bios = "ovmf"; memory = 256; vcpus = 2; vga = "stdvga"; vnc = 0; viridian = [ "defaults" ]
disk = [ "backendtype=qdisk,vdev=xvda,target=/root/first.img", "backendtype=qdisk,vdev=xvdb,target=/root/second.img",
         "backendtype=qdisk,vdev=hdd,devtype=cdrom,target=/root/disc.iso" ]
`
	before := l.ok("exec", "a", "sha256sum /root/*.img")
	for order, want := range map[string][]string{
		"cd": {
			`\EFI\BOOT\BOOTX64.EFI`, `\EFI\rocky\shimx64.efi`, `\EFI\rocky\grubx64.efi`, `\EFI\Microsoft\Boot\bootmgfw.efi`,
			`\EFI\systemd\systemd-bootx64.efi`,
		},
		"dc": nil,
	} {
		l.create(order, fmt.Sprintf(config, order))
		said := l.await("a", fmt.Sprintf("grep -q 'the disc runs' /root/%[1]s.log && cat /root/%[1]s.log", order))
		l.ok("exec", "a", "xl destroy "+order)
		var tried []string
		for _, match := range regexp.MustCompile(`failed to load Boot\w+ "(.+?)"`).FindAllStringSubmatch(said, -1) {
			tried = append(tried, match[1])
		}
		require.Equal(t, want, tried, order)
		date, err := time.Parse(time.DateOnly, regexp.MustCompile(`\d{4}-\d\d-\d\d`).FindString(said))
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), date, 48*time.Hour, "the firmware's clock")
	}
	require.Equal(t, before, l.ok("exec", "a", "sha256sum /root/*.img"), "the firmware writes nothing")
}
