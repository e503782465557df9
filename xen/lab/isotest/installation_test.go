//go:build browser

package isotest

import (
	"cmp"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/chromium"
)

// site is two hosts and a witness that are installed from an image.
type site struct {
	image   string
	a, b, w *server
}

// TestInstalledServers goes from blank disks to a VM that survives a power cut, and reinstalls the host that lost power.
// "make iso-test" runs it. If HOLDFAST_SERVERS names a folder, the servers stay on, and -run can repeat a step on them.
func TestInstalledServers(t *testing.T) {
	image, kept := os.Getenv("HOLDFAST_ISO"), os.Getenv("HOLDFAST_SERVERS")
	if image == "" {
		t.Skip("HOLDFAST_ISO names no installation image")
	}
	t.Setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1") // QEMU spends its time in large tables
	folder := cmp.Or(kept, t.TempDir())
	s := site{
		image: image,
		a:     &server{name: "a", number: 1, peer: 2, folder: folder, diskGiB: []int64{8, 20}},
		b:     &server{name: "b", number: 2, peer: 1, folder: folder, diskGiB: []int64{30, 30}, uefi: true},
		w:     &server{name: "w", number: 3, folder: folder, diskGiB: []int64{8}},
	}
	connectServers(t, s.a, s.b, s.w)
	if kept == "" {
		for _, each := range []*server{s.a, s.b, s.w} {
			t.Cleanup(func() { each.cutPower(t) })
		}
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"install", s.install},
		{"first-boot", s.firstBoot},
		{"create-pool", s.createPool},
		{"join-host", func(t *testing.T) { s.b.join(t, s.a, false) }},
		{"join-witness", func(t *testing.T) { s.w.join(t, s.a, false) }},
		{"upload", s.upload},
		{"create-vm", s.createVM},
		{"doctor", s.doctor},
		{"power-cut", s.powerCut},
		{"second-installation", s.reinstall},
		{"rejoin", s.rejoin},
		{"broken-mirror", s.breakMirror},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (s site) install(t *testing.T) {
	t.Run("bios", func(t *testing.T) {
		t.Parallel()
		s.a.blank(t)
		s.a.installUnattended(t, usbDrive(s.image), separateDisks)
	})
	t.Run("uefi", func(t *testing.T) {
		t.Parallel()
		s.b.blank(t)
		s.b.installUnattended(t, cdDrive(s.image), `disks.system = ["disk0", "disk1"]`)
	})
	t.Run("typed", func(t *testing.T) {
		t.Parallel()
		s.w.blank(t)
		s.w.powerOn(t, append(cdDrive(s.image), "-no-reboot")...)
		s.w.expect(t, `Role, host or witness.*: `)
		for _, exchange := range [][2]string{
			{"witness", `(?s)vda.*8.*GiB.*System disk.*: `},
			{"vda", `Address.*: `},
			{"192.168.77.300/24", `(?s)Not accepted.*Address.*: `},
			{s.w.address() + "/24", `Name of this machine.*: `},
			{"w", `Password.*: `},
			{installedPassword, `Password again: `},
			{installedPassword, `(?s)ERASE.*vda.*"erase".*: `},
		} {
			s.w.enter(t, exchange[0], exchange[1])
		}
		require.Contains(t, s.w.enter(t, "erase", installationEnded)[0], "complete")
		s.w.expect(t, "Press Enter to reboot")
		s.w.enter(t, "", "\n")
		s.w.awaitOff(t)
	})
}

func (s site) firstBoot(t *testing.T) {
	for _, each := range []*server{s.a, s.b, s.w} {
		t.Run(each.name, func(t *testing.T) {
			t.Parallel()
			each.firstBoot(t)
		})
	}
}

// reinstall replaces the system of a, which is off. The first attempt loses power.
func (s site) reinstall(t *testing.T) {
	const answers = separateDisks + `reinstall = "again"`
	command(t, "cp", "--sparse=always", s.a.file("disk1"), s.a.file("before"))
	s.a.bootInstaller(t, cdDrive(s.image), answers)
	s.a.expect(t, `KEEP .*serial disk1.*copies of counter`)
	s.a.expect(t, `(?s)Copying the system.*(still working|Installing Holdfast)`)
	s.a.cutPower(t)
	s.a.installUnattended(t, cdDrive(s.image), answers)
	command(t, "qemu-img", "compare", "-f", "raw", "-F", "raw", s.a.file("disk1"), s.a.file("before"))
	s.a.firstBoot(t)
}

// rejoin also checks that the pool does not touch the old copies, which could be the last ones.
func (s site) rejoin(t *testing.T) {
	s.a.shell(t, `find /var/lib/holdfast/disks -type f -size +16M -exec md5sum {} + >/root/sums && test -s /root/sums`)
	s.a.join(t, s.b, true)
	b := s.a.logIn(t, "#/")
	b.See(`[data-vm=counter][data-state=REDUNDANT]`)
	b.See(chromium.MayFail)
	s.a.shell(t, "md5sum --check /root/sums")
}

// breakMirror cuts the power of b, and boots it without its first disk.
func (s site) breakMirror(t *testing.T) {
	s.b.cutPower(t)
	s.b.missing = []device{systemDisk}
	s.b.powerOn(t)
	b := s.a.logIn(t, "#/")
	b.seeBoots("a", 3)
	b.Visit("#/")
	b.See(`[data-vm=counter][data-state=REDUNDANT]`)
}
