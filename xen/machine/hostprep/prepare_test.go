package hostprep

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
	"holdfast/xen/machine/storage/storagetest"
)

type files = storagetest.Files

const staticNIC = "auto lo eno1\niface eno1 inet static\n\taddress 10.0.0.11/24\n"

// debian is a system in a directory. The programs that would change the machine of the test are modelled.
type debian struct {
	t      *testing.T
	root   string
	broken string // a program that fails
}

func newDebian(t *testing.T, own files) *debian {
	d := &debian{t: t, root: t.TempDir()}
	files{
		"/etc/debian_version": "13", GRUBMenu: "", InterfacesFile: staticNIC, "/sys/class/net/eno1/device": "",
		"/proc/meminfo": "MemTotal:       32000000 kB\n", "/proc/net/route": "Iface Destination\neno1 00000000\n",
	}.WriteTo(t, d.root)
	own.WriteTo(t, d.root)
	return d
}

func (d *debian) files() files { return storagetest.ReadAll(d.t, d.root) }

func (d *debian) run(input, name string, args ...string) (string, error) {
	switch name {
	case d.broken:
		return "", errors.New("interrupted")
	case "xl":
		return "65536\n", nil
	case "dpkg-query":
		return d.files()["/packages"], nil
	case "apt-get":
		files{"/packages": d.files()["/packages"] + "installed " + strings.Join(args, " ") + "\n"}.WriteTo(d.t, d.root)
	case "update-grub":
		files{GRUBMenu: d.files()["/etc/default/grub"] + d.files()[dom0File]}.WriteTo(d.t, d.root)
	case "systemctl":
	case "lsblk", "blkid", "mount", "umount", "sfdisk", "partx", "wipefs", "mkfs.xfs", "udevadm":
		return program.Exec(input, name, args...)
	default:
		return "", errors.New("unexpected program " + name)
	}
	return "", nil
}

func (d *debian) prepare(o Options, dryRun bool) (string, error) {
	var out strings.Builder
	s := System{Root: d.root, Run: d.run, Out: &out, DryRun: dryRun}
	err := s.Prepare(o)
	return out.String(), err
}

func (d *debian) mustPrepare(o Options, dryRun bool) string {
	out, err := d.prepare(o, dryRun)
	require.NoError(d.t, err)
	return out
}

func TestDryRunAgreesWithPreparation(t *testing.T) {
	d, o := newDebian(t, nil), Options{Password: "correct horse"}
	before := d.files()
	announced, _, _ := strings.Cut(d.mustPrepare(o, true), "This was a dry run")
	assert.Equal(t, before, d.files())
	done, _, _ := strings.Cut(d.mustPrepare(o, false), "Reboot")
	assert.Equal(t, announced, done)
	assert.NotContains(t, done, "argon2")

	after := d.files()
	assert.Contains(t, after[GRUBMenu], "dom0_mem=4096M,max:4096M")
	assert.Contains(t, after["/packages"], "chrony")
	assert.Equal(t, "autoballoon=\"off\"\n", after[xlFile])
	assert.Equal(t, "auto lo\nauto xenbr0\niface xenbr0 inet static\n"+BridgeOptions("eno1")+"\taddress 10.0.0.11/24\n", after[InterfacesFile])
	assert.Equal(t, staticNIC, after[interfacesBackup])
	info, err := os.Stat(d.root + passwordFile)
	require.NoError(t, err)
	assert.EqualValues(t, 0o600, info.Mode())
	assert.Contains(t, d.mustPrepare(Options{}, false), "nothing to change")
}

func TestInterruptedPreparationContinues(t *testing.T) {
	whole, d := newDebian(t, nil), newDebian(t, nil)
	whole.mustPrepare(Options{}, false)
	for _, d.broken = range []string{"apt-get", "update-grub"} {
		_, err := d.prepare(Options{}, false)
		require.Error(t, err)
		assert.Equal(t, staticNIC, d.files()[InterfacesFile])
	}
	d.broken = ""
	d.mustPrepare(Options{}, false)
	assert.Equal(t, whole.files(), d.files())
}

func TestOwnSettingsStay(t *testing.T) {
	own := files{
		"/etc/default/grub": `GRUB_CMDLINE_XEN="dom0_mem=3G"`, xlFile: `autoballoon = "on"`,
		InterfacesFile: "source parts/*\n" + staticNIC, "/etc/network/parts/guests": "iface br0 inet manual\n bridge_ports eno2\n",
	}
	d := newDebian(t, own)
	files{"/packages": "installed ntpsec ntp, time-daemon\n"}.WriteTo(t, d.root)
	assert.Contains(t, d.mustPrepare(Options{}, false), "turns autoballoon on")
	assert.Subset(t, d.files(), own)
	assert.NotContains(t, d.files(), dom0File)
	assert.NotContains(t, d.files()["/packages"], "chrony")
}

func TestUnusualNetworksAreLeftAlone(t *testing.T) {
	for reason, own := range map[string]files{
		"no static address": {InterfacesFile: "iface eno1 inet dhcp\n"},
		"depends on eno1":   {InterfacesFile: staticNIC + "iface eno1.5 inet manual\n"},
		"option hwaddress":  {InterfacesFile: staticNIC + "\thwaddress 02:00:00:00:00:01\n"},
		"exactly one file":  {InterfacesFile: "# NetworkManager has eno1\n"},
		"firewall":          {"/etc/nftables.conf": `iifname "eno1" accept`},
		"plain Ethernet":    {"/proc/net/route": "bond0 00000000\n"},
		"no default route":  {"/proc/net/route": ""},
	} {
		d := newDebian(t, own)
		before := d.files()[InterfacesFile]
		assert.Contains(t, d.mustPrepare(Options{}, false), reason)
		assert.Equal(t, before, d.files()[InterfacesFile], reason)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	for reason, own := range map[string]files{
		"Secure Boot":       {secureBootVariable: "\x06\x00\x00\x00\x01"},
		"holdfast-witness":  {"/usr/share/holdfast/witness-only": ""},
		"at least 2 GiB":    {"/proc/meminfo": "MemTotal: 1000000 kB"},
		"belongs to a pool": {"/var/lib/holdfast/identity.json": ""},
		"hide its files":    {copiesFolder + "/db/data": ""},
	} {
		d := newDebian(t, own)
		before := d.files()
		_, err := d.prepare(Options{Password: "correct horse", Copies: []string{d.root + "/disk"}}, false)
		assert.ErrorContains(t, err, reason)
		assert.Equal(t, before, d.files())
	}
}

func TestDom0Memory(t *testing.T) {
	for total, want := range map[int]int{3900: 1024, 15800: 2048, 1 << 20: 8192} {
		d := newDebian(t, files{"/proc/meminfo": fmt.Sprintf("MemTotal: %d kB", total<<10)})
		assert.Contains(t, d.mustPrepare(Options{}, true), fmt.Sprintf("dom0_mem=%dM", want))
	}
	onXen := newDebian(t, files{"/proc/xen/capabilities": "control_d\n"})
	assert.Contains(t, onXen.mustPrepare(Options{}, true), "dom0_mem=8192M")
}

func TestDiskForCopies(t *testing.T) {
	disk := storagetest.NewDisk(t, 2)
	d, unconfirmed := newDebian(t, nil), Options{Copies: []string{disk}}
	confirmed := Options{Copies: []string{disk}, Confirm: []string{disk}}
	assert.Contains(t, d.mustPrepare(confirmed, true), "ERASE")
	_, err := d.prepare(unconfirmed, false)
	require.ErrorContains(t, err, "--confirm "+disk)

	busy := newDebian(t, files{"/sys/bus/xen-backend/devices/vbd-1-768/physical_device": "8:11", "/sys/dev/block/other": ""})
	require.NoError(t, os.Symlink(disk+"/partition", busy.root+"/sys/dev/block/8:17"))
	_, err = busy.prepare(confirmed, false)
	require.ErrorContains(t, err, "a running guest")
	require.NoFileExists(t, disk+"p4")

	d.mustPrepare(confirmed, false)
	assert.Regexp(t, `^UUID=\S{36} /var/lib/holdfast/disks xfs \S*nofail`, d.files()["/etc/fstab"])
	assert.Equal(t, copiesFolder+"\nmount-point\n", d.files()[mountedFile])
	assert.Contains(t, d.mustPrepare(confirmed, false), "nothing to change")

	reinstalled := newDebian(t, nil)
	assert.Contains(t, reinstalled.mustPrepare(unconfirmed, false), "KEEP")
	assert.Equal(t, d.files()["/etc/fstab"], reinstalled.files()["/etc/fstab"])
}

func TestCopiesInASubdirectoryOfAMirror(t *testing.T) {
	s := System{Root: t.TempDir(), Out: t.Output()}
	s.MountCopies(storage.Volume{UUID: "1", Type: "ext4", Folder: "/my disks", Array: "01234567-89ab-cdef-0123-456789abcdef"})
	assert.Regexp(t, `^UUID=1 /srv/holdfast-kept ext4 .*\n/srv/holdfast-kept/my\\040disks /var/lib/holdfast/disks none bind,.*nofail`, s.Read("/etc/fstab"))
	assert.Equal(t, "ARRAY UUID=01234567:89abcdef:01234567:89abcdef\n", s.Read("/etc/mdadm/mdadm.conf"))
}
