package compat

import (
	"cmp"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// A situation is a state in which a release leaves a small pool.
type situation struct {
	name      string
	thirdHost bool
	// founder is an earlier release with which the pool begins, and which store has to upgrade.
	founder string
	// store gets a redundant pool of the release, in which db runs on a and has had diskBlocks writes.
	store func(*pool)
	// open gets that pool with today's members, and starts them.
	open func(*pool)
}

var situations = []situation{
	{name: "power-down", store: (*pool).storePowerDown, open: (*pool).openPowerDown},
	{name: "running-drill", store: (*pool).storeRunningDrill, open: (*pool).openRunningDrill},
	{name: "maintenance", thirdHost: true, store: (*pool).storeMaintenance, open: (*pool).openMaintenance},
	{name: "leaving", thirdHost: true, store: (*pool).storeLeaving, open: (*pool).openLeaving},
	{name: "left-voter", thirdHost: true, store: (*pool).storeLeftVoter, open: (*pool).openLeftVoter},
	{name: "bad-block", store: (*pool).storeBadBlock, open: (*pool).openBadBlock},
	{name: "forced-start", store: (*pool).storeForcedStart, open: (*pool).openForcedStart},
	{name: "split-brain", store: (*pool).storeSplitBrain, open: (*pool).openSplitBrain},
	{name: "alarms", store: (*pool).storeAlarms, open: (*pool).openAlarms},
	{name: "override", store: (*pool).storeOverride, open: (*pool).openOverride},
	{name: "dropped-vm", store: (*pool).storeDroppedVM, open: (*pool).openDroppedVM},
	{name: "snapshots", store: (*pool).storeSnapshots, open: (*pool).openSnapshots},
	{name: "destinations", store: (*pool).storeDestinations, open: (*pool).openDestinations},
	{name: "recovery-site", thirdHost: true, store: (*pool).storeRecoverySite, open: (*pool).openRecoverySite},
	{name: "windows", store: (*pool).storeWindows, open: (*pool).openWindows},
	{name: "refused-values", founder: "e5de4e84", store: (*pool).storeRefusedValues, open: (*pool).openRefusedValues},
	{name: "stopped-update", store: (*pool).storeStoppedUpdate, open: (*pool).openStoppedUpdate},
	{name: "guest-clock", store: (*pool).storeGuestClock, open: (*pool).openGuestClock},
	{name: "settings", store: (*pool).storeSettings, open: (*pool).openSettings},
}

// TestStorePoolInSituations has the release store a pool in each situation.
func TestStorePoolInSituations(t *testing.T) {
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			file := filepath.Join("testdata", releasedCommit(t), s.name+".zip")
			if !*store {
				require.FileExists(t, file, "the package comment says how to make it")
				return
			}
			t.Parallel()
			released := programOf(t, cmp.Or(s.founder, releasedCommit(t)))
			p := newPool(t, released, released, released)
			if s.thirdHost {
				p.c = p.newProcess("c", released)
			}
			p.found()
			p.addVM("db")
			s.store(p)
			p.archive(file)
		})
	}
}

// TestStoredSituationsOpen: today's members carry on from each situation of each release.
func TestStoredSituationsOpen(t *testing.T) {
	t.Parallel()
	for _, s := range situations {
		files, err := filepath.Glob(filepath.Join("testdata", "*", s.name+".zip"))
		require.NoError(t, err)
		for _, file := range files {
			t.Run(s.name+" of "+filepath.Base(filepath.Dir(file)), func(t *testing.T) {
				t.Parallel()
				s.open(unpack(t, file))
			})
		}
	}
}

// addVM protects a VM on a at level ha, and makes diskBlocks writes.
func (p *pool) addVM(name string) {
	vms := len(p.a.status().Vms)
	p.a.protect(name, "ha", 1)
	p.awaitRedundant(vms + 1)
	p.a.write(name+".disk", 0, diskBlocks)
}

// requireData waits until a VM runs redundantly, and checks that it has had a number of writes. Which host boots it depends on how
// quickly each member starts.
func (p *pool) requireData(vm string, writes int) {
	p.t.Helper()
	var host *process
	p.a.await(vm+" to be redundant", func(s *v1.StatusResponse) bool {
		v := findVM(s, vm)
		host = map[string]*process{"a": p.a, "b": p.b, "c": p.c}[v.GetRunsOn()]
		return s.Majority && v.GetState() == v1.VM_REDUNDANT
	})
	host.awaitVMs(v1.VM_REDUNDANT, vm)
	host.verify(vm+".disk", writes, diskBlocks)
}
