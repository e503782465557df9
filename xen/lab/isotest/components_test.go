package isotest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

type componentFault struct {
	name         string
	run          func(*trial)
	anyPlacement bool    // it takes the guests where the previous row has left them, which saves their migration
	rate         float64 // if it is not fullRate
}

// These are the clients' requests per second. The full rate saturates an emulated host, so that a boot or resync takes many minutes.
const (
	fullRate = 2
	lowRate  = 0.3
)

// componentFaults are the rows of the matrix. Each host is a primary and a secondary, so one fault tests both roles.
var componentFaults = []componentFault{
	{name: "write-cache-is-off", run: writeCacheIsOff},
	{name: "uplink-fails", run: uplinkFails},
	{name: "uplink-hangs", run: uplinkHangs},
	{name: "uplink-only-receives", run: uplinkOnlyReceives},
	{name: "uplink-vanishes", run: uplinkVanishes},
	{name: "vlan-missing-on-secondary", run: vlanMissingOnSecondary},
	{name: "vlan-missing-on-primary", run: vlanMissingOnPrimary},
	{name: "switch-restarts", run: switchRestarts},
	{name: "guest-port-is-detached", run: guestPortIsDetached},
	{name: "networking-restarts", run: networkingRestarts},
	{name: "link-fails", run: linkFails},
	{name: "links-hang", run: linksHang},
	{name: "link-vanishes", run: linkVanishes},
	{name: "management-hangs", run: managementHangs},
	{name: "toolstack-fails", run: toolstackFails},
	{name: "xenstore-hangs-on-secondary", run: xenstoreHangsOnSecondary},
	{name: "xenstore-hangs-on-primary", run: xenstoreHangsOnPrimary, rate: lowRate},
	{name: "device-models-exit", run: deviceModelsExit, rate: lowRate, anyPlacement: true},
	{name: "copies-disk-and-device-model-hang", run: copiesDiskAndDeviceModelHang},
	{name: "copies-disk-fails", run: copiesDiskFails},
	{name: "copies-disk-vanishes", run: copiesDiskVanishes, rate: lowRate},
	{name: "system-disk-hangs", run: systemDiskHangs, rate: lowRate},
	{name: "faults-around-reboots", run: faultsAroundReboots, rate: lowRate},
	{name: "power-cut", run: powerCut},
}

// TestComponentFaults breaks each component of two installed hosts from outside their daemons, while clients use three guests.
func TestComponentFaults(t *testing.T) {
	s := newFaultSite(t)
	s.prepare(t, faultSite.createGuests)
	awaitGuests(t)

	failed := false
	for _, row := range componentFaults {
		t.Run(row.name, func(t *testing.T) {
			defer func() { failed = t.Failed() }()
			if failed {
				s.recoverFromFailedRow(t)
			}
			s.try(t, row)
		})
	}
}

// newFaultSite connects the servers of a test. If HOLDFAST_SERVERS names a folder, their disks are kept there, and a later run only
// copies its image's programs to them.
func newFaultSite(t *testing.T) faultSite {
	iso, kept := os.Getenv("HOLDFAST_ISO"), os.Getenv("HOLDFAST_SERVERS")
	if iso == "" {
		t.Skip("HOLDFAST_ISO names no installation image")
	}
	require.FileExists(t, guestFile("vmlinuz"), "run TestBuildDatabaseGuest first")
	t.Setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1") // QEMU spends its time in large tables
	folder := t.TempDir()
	if kept != "" {
		folder = filepath.Join(kept, t.Name())
	}
	s := faultSite{newShellSite(iso, folder)}
	require.NoError(t, os.MkdirAll(s.folder, 0o700))
	connectServers(t, s.a, s.b)
	passFrames(t)
	joinVLAN(t)
	if kept == "" || !sharesParentsNetwork() {
		t.Cleanup(func() { s.switchOff(t) })
	}
	return s
}

// sharesParentsNetwork reports whether the network namespace outlasts the test, so that a later run can reach hosts that stay on.
func sharesParentsNetwork() bool {
	own, _ := os.Readlink("/proc/self/ns/net")
	parents, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", os.Getppid()))
	return err == nil && own == parents
}
