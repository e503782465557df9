package isotest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
)

// TestInstalledSnapshots takes snapshots of PostgreSQL under load, cuts the power of its host, and goes back to them on the other.
// "make iso-test" runs it, and HOLDFAST_SERVERS works as for TestInstalledServers.
func TestInstalledSnapshots(t *testing.T) {
	iso, kept := os.Getenv("HOLDFAST_ISO"), os.Getenv("HOLDFAST_SERVERS")
	if iso == "" {
		t.Skip("HOLDFAST_ISO names no installation image")
	}
	amcheck(t)
	require.FileExists(t, guestFile("programs.img"), "run TestBuildDatabaseGuest first")
	t.Setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1") // QEMU spends its time in large tables
	s := newShellSite(iso, cmp.Or(kept, t.TempDir()))
	connectServers(t, s.a, s.b)
	if kept == "" {
		t.Cleanup(func() { s.switchOff(t) })
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"install", s.install},
		{"first-boot", s.firstBoot},
		{"create-pool", s.createPool},
		{"import", s.importGuest},
		{"take-ha", func(t *testing.T) { s.takeUnderLoad(t, "ha") }},
		{"take-ft", func(t *testing.T) { s.takeUnderLoad(t, "ft") }},
		{"power-cut", s.powerCut},
		{"revert-ft", func(t *testing.T) { s.revert(t, "at-ft") }},
		{"revert-ha", func(t *testing.T) { s.revert(t, "at-ha") }},
		{"host-returns", s.hostReturns},
		{"revert-both", s.revertBoth},
		{"clone", s.clone},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// guestFile returns the path of a file of the lab's PostgreSQL guest, in a folder beside the installation image.
func guestFile(name string) string {
	return filepath.Join(filepath.Dir(os.Getenv("HOLDFAST_ISO")), "database-guest", name)
}

// TestBuildDatabaseGuest makes the guest for the other tests, whose network namespace reaches no mirror of Debian.
func TestBuildDatabaseGuest(t *testing.T) {
	if os.Getenv("HOLDFAST_ISO") == "" {
		t.Skip("HOLDFAST_ISO names no installation image")
	}
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	options := image.Options{Cache: filepath.Join(cache, "holdfast", "lab"), Mirror: os.Getenv("HOLDFAST_MIRROR"), Say: t.Logf}
	kernel, err := image.BuildGuestKernel(t.Context(), options, 12)
	require.NoError(t, err)
	programs, err := image.BuildService(t.Context(), options, "postgres")
	require.NoError(t, err)

	require.NoError(t, os.MkdirAll(guestFile(""), 0o700))
	t.Setenv("CGO_ENABLED", "0")
	command(t, "go", "build", "-ldflags=-s -w", "-o", guestFile("init"), "holdfast/xen/lab/init")
	require.NoError(t, kernel.Install(guestFile("kernel"), guestFile("ramdisk"), guestFile("init"), false))
	require.NoError(t, kernel.Install(guestFile("vmlinuz"), guestFile("ramdisk"), guestFile("init"), true))
	command(t, "cp", programs.Path, guestFile("programs.img"))
	command(t, "/sbin/resize2fs", "-f", guestFile("programs.img"), "160M")
	buildUEFIDisk(t)
}

// importDatabase gives the guest the settings of lab.Guest. It formats its empty disk itself.
const importDatabase = "holdfast import data.img programs.img --name db --type pvh --memory 256M --level ha --when-ready" +
	" --set kernel=/root/kernel --set ramdisk=/root/ramdisk --set tsc_mode=native" +
	" --set 'cmdline=holdfast.role=guest holdfast.service=postgres holdfast.disk=/dev/xvda holdfast.root=/dev/xvdb" +
	" holdfast.ip=" + databaseAddress + "/24 loglevel=4 panic=1 console=hvc0 pci=off init_on_free=1 " + agent.LeanKernel + "'"

func (s shellSite) importGuest(t *testing.T) {
	s.b.download(t, guestFile(""), "kernel", "ramdisk")
	s.a.download(t, guestFile(""), "kernel", "ramdisk", "programs.img")
	s.a.run(t, "truncate -s 192M data.img")
	s.a.run(t, importDatabase)
	_, err := connectDatabase(t).Exec(t.Context(), createLedger)
	require.NoError(t, err)
}

// snapshotBounds are the last transactions that were acknowledged when the command for a snapshot began and when it ended.
type snapshotBounds struct{ Began, Ended positions }

func (s shellSite) takeUnderLoad(t *testing.T, level string) {
	name := "at-" + level
	s.a.run(t, "holdfast protect db "+level+" --when-ready")
	s.a.await(t, "holdfast status")
	load := startLedgerLoad(t)
	load.advance(t)
	bounds := snapshotBounds{Began: load.acknowledged()}
	s.a.run(t, "holdfast snapshot take db "+name)
	bounds.Ended = load.acknowledged()
	load.advance(t)
	s.a.run(t, "holdfast status db; holdfast snapshot list db")

	text, err := json.Marshal(bounds)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(s.file(name+".json"), text, 0o600))
}

func (s shellSite) powerCut(t *testing.T) {
	load := startLedgerLoad(t)
	load.advance(t)
	s.a.run(t, "xl domid db; holdfast status")
	s.a.cutPower(t)
	load.advance(t)
}

func (s shellSite) revert(t *testing.T, name string) {
	s.b.run(t, "holdfast snapshot revert db "+name+" --confirm db --when-ready")
	s.checkSnapshot(t, name)
}

func (s shellSite) hostReturns(t *testing.T) {
	s.b.run(t, "holdfast protect db ha --no-wait")
	s.a.powerOn(t)
	s.b.await(t, "holdfast status")
	s.a.await(t, "test $(ls /var/lib/holdfast/disks/.snapshots | grep -vc partial) = 4") // each revert has kept one
}

// revertBoth goes back with both hosts up, and checks the copy that the second host has made from its own snapshot.
func (s shellSite) revertBoth(t *testing.T) {
	before := s.a.receivedMiB(t)
	s.b.run(t, "xl domid db; holdfast snapshot revert db at-ft --confirm db --when-ready")
	s.b.await(t, "holdfast status")
	require.Less(t, s.a.receivedMiB(t)-before, 50, "a full resync sends over 100 MiB")
	s.b.run(t, "holdfast migrate db --when-ready; holdfast reboot db --hard --when-ready") // the reset empties the guest's caches
	s.checkSnapshot(t, "at-ft")
}

// receivedMiB returns how much the host's NICs have received since it booted.
func (s *server) receivedMiB(t *testing.T) (mib int) {
	_, err := fmt.Sscan(s.run(t, `awk '{sum += $1} END {print int(sum / 2^20)}' /sys/class/net/ens*/statistics/rx_bytes`), &mib)
	require.NoError(t, err)
	return mib
}

// clone makes a clone with the original's IP address, which must answer only after its NIC is connected.
func (s shellSite) clone(t *testing.T) {
	s.a.run(t, "holdfast clone db trial --snapshot at-ha --disconnected --level ha --when-ready")
	s.a.run(t, "holdfast stop db")
	s.a.await(t, "grep 'guest serves' <(sleep 20 | timeout 20 xl console trial)")
	command(t, "ip", "neighbour", "flush", "to", databaseAddress)
	_, err := net.DialTimeout("tcp", databaseAddress+":5432", time.Minute)
	require.ErrorIs(t, err, syscall.EHOSTUNREACH)
	s.a.run(t, "holdfast config trial --set-nic 0,bridge=xenbr0 --restart --when-ready")
	s.checkSnapshot(t, "at-ha")
}

// checkSnapshot checks that the database that answers is the one of a snapshot.
func (s shellSite) checkSnapshot(t *testing.T, name string) {
	text, err := os.ReadFile(s.file(name + ".json"))
	require.NoError(t, err)
	var bounds snapshotBounds
	require.NoError(t, json.Unmarshal(text, &bounds))

	found := checkLedger(t)
	t.Logf("%s has the transactions up to %v, within %+v", name, found, bounds)
	for client, last := range found {
		require.GreaterOrEqual(t, last, bounds.Began[client], "client %d lost acknowledged transactions", client)
		inFlight := bounds.Ended[client] + 1
		require.LessOrEqual(t, last, inFlight, "client %d has transactions from after the snapshot", client)
	}
}
