//go:build browser

package isotest

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// secondSystemDisk is the other half of a mirror with systemDisk.
const secondSystemDisk = copiesDisk + 1

var web = guest{"web", "ha", serverNetwork + "14", pvDrivers}

// maintainedSite is the pool of TestInstalledUpdatesAndRepairs. It is installed from the released image.
type maintainedSite struct {
	faultSite
	current shellSite // the same pool, with the image of this commit
	kit     string    // that image with a higher version
}

// TestInstalledUpdatesAndRepairs upgrades a pool of the last release with a kit, and then updates it, replaces its disks and backs it up to file
// servers, while clients use two guests. "make iso-test" runs it, and HOLDFAST_SERVERS works as for TestInstalledServers.
// It needs the real root, because the file servers open files by handle and change their groups.
func TestInstalledUpdatesAndRepairs(t *testing.T) {
	released, kept := os.Getenv("HOLDFAST_RELEASED_ISO"), os.Getenv("HOLDFAST_SERVERS")
	if released == "" {
		t.Skip("HOLDFAST_RELEASED_ISO names no installation image")
	}
	require.FileExists(t, guestFile("vmlinuz"), "run TestBuildDatabaseGuest first")
	t.Setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1") // QEMU spends its time in large tables
	s := maintainedSite{faultSite: faultSite{newShellSite(released, cmp.Or(kept, t.TempDir()))}, kit: os.Getenv("HOLDFAST_KIT")}
	s.a.diskGiB = []int64{systemDisk: 6, copiesDisk: 20, secondSystemDisk: 6}
	s.current = s.shellSite
	s.current.image = os.Getenv("HOLDFAST_ISO")
	connectServers(t, s.a, s.b)
	if kept == "" {
		t.Cleanup(func() { s.switchOff(t) })
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"install", s.installWithMirror},
		{"first-boot", s.firstBootWithShares},
		{"create-pool", s.createPool},
		{"create-guests", s.createServingGuests},
		{"upload-upgrade", s.uploadUpgrade},
		{"upgrade", s.underLoad(s.upgrade)},
		{"nfs", s.backUpToNFS},
		{"smb", s.backUpToSMB},
		{"new-kernel", s.underLoad(s.rollKernel)},
		{"upload-kit", s.uploadKit},
		{"new-image", s.underLoad(s.rollKit)},
		{"replace-copies", s.underLoad(s.replaceCopiesDisk)},
		{"replace-half", s.underLoad(s.replaceHalfOfMirror)},
		{"boot-new-half", s.underLoad(s.bootFromNewHalf)},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (s maintainedSite) installWithMirror(t *testing.T) {
	disks := map[*server]string{
		s.a: "disks.system = [\"disk0\", \"disk2\"]\ndisks.copies = [\"disk1\"]\n",
		s.b: separateDisks,
	}
	s.onBoth(t, func(t *testing.T, host *server) { host.installWithKey(t, s.image, disks[host]) })
}

// firstBootWithShares also allows the folder of shares, as the set-up page does. This pool is formed on the command line.
func (s maintainedSite) firstBootWithShares(t *testing.T) {
	s.firstBoot(t)
	s.onBoth(t, func(t *testing.T, host *server) {
		host.run(t, `sed -i '1i backup-roots = ["/mnt"]' /etc/holdfast/holdfast.toml`)
	})
	// An emulated disk costs processor time, and a rebuild at full speed leaves the daemon none.
	s.a.run(t, "sysctl dev.raid.speed_limit_max=10000 >/etc/sysctl.d/emulation.conf")
}

func (s maintainedSite) createServingGuests(t *testing.T) {
	s.a.run(t, "echo '"+consolePassword+"' | holdfast access password admin --role admin; holdfast settings remote.enabled=on")
	s.onBoth(t, func(t *testing.T, host *server) { host.download(t, guestFile(""), "vmlinuz", "ramdisk") })
	s.onBoth(t, func(t *testing.T, host *server) {
		if host == s.a {
			web.createOn(t, host, "")
		} else {
			db.importOn(t, host)
		}
	})
	s.holdfast(t, "set db latency-target=1000ms") // frequent checkpoints would take all of an emulated processor
	for _, g := range []guest{web, db} {
		g.awaitService(t)
		s.holdfast(t, "protect "+g.name+" "+g.level+" --when-ready")
	}
	s.awaitHealth(t)
}

// underLoad returns a step during which no guest may reboot or lose a connection, and after which each has its protection again.
func (s maintainedSite) underLoad(step func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		loads := []*clients{startClients(t, web, lowRate), startClients(t, db, lowRate)}
		for _, load := range loads {
			load.awaitWrite(t)
		}
		step(t)
		status := s.awaitStatus(t, "the pool is redundant", func(p poolStatus) bool { return p.Redundant })
		for _, load := range loads {
			require.Equal(t, load.guest.level, strings.ToLower(status.vm(load.guest).Level))
			load.awaitWrite(t)
			load.judge(t, 0)
		}
	}
}

// upgradeName is that of this commit's image in the pool.
const upgradeName = "upgrade.iso"

func (s maintainedSite) uploadUpgrade(t *testing.T) {
	output, err := s.onWitness(t.Context(), "iso upload "+s.current.image+" --name "+upgradeName).CombinedOutput()
	require.NoError(t, err, "%s", output)
}

// upgrade follows the manual of the released commit. The witness has no helper, so its administrator upgrades it by hand.
func (s maintainedSite) upgrade(t *testing.T) {
	s.stopWitness(t)
	s.current.startWitness(t)
	s.awaitHealth(t)
	earlier := s.status(t).Rollout
	s.a.run(t, "holdfast update --dry-run --kit "+upgradeName)
	s.a.run(t, "holdfast update --no-wait --kit "+upgradeName)
	s.awaitRollout(t, earlier)
	s.requireVersion(t, s.current.extractPackage(t, "holdfast"))
}

// requireVersion demands that the daemons of both hosts are those of a package.
func (s maintainedSite) requireVersion(t *testing.T, deb string) {
	version := outputOf(t, "dpkg-deb", "--field", deb, "Version")
	s.onBoth(t, func(t *testing.T, host *server) {
		require.Equal(t, version, host.run(t, `dpkg-query -W -f '${Version}' holdfast
test /proc/$(systemctl show --value -p MainPID holdfastd)/exe -ef /usr/sbin/holdfastd`))
	})
}
