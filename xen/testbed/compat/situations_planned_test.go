package compat

import (
	"path/filepath"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// storePowerDown powers a pool down while db and installer run, and web is stopped after a restore. The pool also has
// the records of stored_records_test.go.
func (p *pool) storePowerDown() {
	p.storeChangedAddress()
	p.storeDrill()
	p.addVM("web")
	backup := filepath.Join(p.t.TempDir(), "web.tar")
	p.a.succeeds("backup web " + backup)
	p.a.write("web.disk", diskBlocks, storedWrites)
	p.a.succeeds("stop web --when-ready")
	p.a.succeeds("restore web " + backup + " --confirm web")
	p.awaitRedundant(2)
	p.storeDisc()
	p.a.succeeds("stop web --timeout 45s --when-ready")
	p.storeQualification()
	p.storeLogin()
	p.storeInvitation()
	p.awaitRedundant(3)
	p.w.succeeds("power-down --confirm plant --timeout 90s")
	p.a.awaitPowerCut()
	p.b.awaitPowerCut()
}

// openPowerDown: the VMs wait for both hosts, and then those that ran start by themselves.
func (p *pool) openPowerDown() {
	p.w.start()
	p.a.start()
	p.a.await("the VMs to wait for b", func(s *v1.StatusResponse) bool { return s.PowerDown.GetPhase() == v1.PowerDownState_AWAITING_HOSTS })
	require.Equal(p.t, v1.VM_OFF, findVM(p.a.status(), "db").GetState())
	p.b.start()
	p.a.await("the end of the power-down", func(s *v1.StatusResponse) bool { return s.PowerDown == nil })
	p.requireData("db", diskBlocks)
	p.awaitRedundant(3)
	p.a.awaitNothingToDo()
	require.Equal(p.t, v1.VM_OFF, findVM(p.a.status(), "web").GetState())

	p.requireChangedAddress()
	p.requireDrill()
	p.requireDisc()
	p.requireQualification()
	p.requireLogin()
	p.a.succeeds("start web --when-ready")
	p.requireData("web", diskBlocks)
	p.requireInvitation()
}

// storeRunningDrill leaves a drill of b, which a measures, before b has booted again.
func (p *pool) storeRunningDrill() {
	p.beginDrill()
	p.a.write("db.disk", diskBlocks, storedWrites)
	p.w.awaitDrill(v1.Drill_RUNNING)
}

// openRunningDrill: the drill ends without a result, and does not block the next one.
func (p *pool) openRunningDrill() {
	p.start()
	p.w.awaitDrill(v1.Drill_ABANDONED)
	p.requireData("db", storedWrites)
	p.a.awaitOutput("drill b --dry-run", "b is reset at once")
}

// storeMaintenance leaves b in maintenance, and a in maintenance until its next boot, for which it has stopped db. c has a
// recovery copy with a bandwidth limit, which was tested.
func (p *pool) storeMaintenance() {
	p.a.succeeds("recovery add db --on c --rpo 30s --bandwidth 20Mbit")
	p.awaitRecoveryCopy()
	p.a.succeeds("recovery test db --when-ready")
	p.a.succeeds("maintain b --when-ready")
	p.a.succeeds("maintain --until-boot --within 5s")
	p.w.await("db to be off", func(s *v1.StatusResponse) bool { return findVM(s, "db").GetState() == v1.VM_OFF })
	require.Equal(p.t, v1.Member_MAINTENANCE, findMember(p.a.status(), "a").GetState())
}

// openMaintenance: a resumes and starts db by itself, and b waits for the operator.
func (p *pool) openMaintenance() {
	p.start()
	p.a.await("only b to be in maintenance", func(s *v1.StatusResponse) bool {
		return findMember(s, "a").GetState() == v1.Member_WELL && findMember(s, "b").GetState() == v1.Member_MAINTENANCE
	})
	p.a.succeeds("resume b --when-ready")
	p.requireData("db", diskBlocks)
	p.awaitRedundant(1)
	p.awaitRecoveryCopy()
	require.EqualValues(p.t, 20_000_000, findVM(p.a.status(), "db").GetRecovery().GetBandwidthBitsPerSecond())
	p.a.succeeds("recovery test db --when-ready")
}

// storeLeaving leaves b on its way out of the pool. Its copy of db has to wait for c, which is off.
func (p *pool) storeLeaving() {
	p.c.kill()
	p.a.succeeds("leave b --no-wait")
	p.w.await("b to be leaving", func(s *v1.StatusResponse) bool { return findMember(s, "b").GetState() == v1.Member_LEAVING })
}

// openLeaving: the copy moves to c, and b leaves.
func (p *pool) openLeaving() {
	p.start()
	p.a.await("b to have left", func(s *v1.StatusResponse) bool { return findMember(s, "b") == nil && s.Redundant })
	p.requireData("db", diskBlocks)
	p.a.succeeds("migrate db --when-ready")
	p.requireData("db", diskBlocks)
}

// storeLeftVoter has w leave. It still votes, because c is off and cannot take over.
func (p *pool) storeLeftVoter() {
	p.c.kill()
	for _, m := range []*process{p.a, p.b, p.w} {
		m.awaitSilence("c")
	}
	p.a.succeeds("leave w --no-wait")
	p.b.awaitToDoCodes("STILL_VOTES")
	p.a.succeeds("set db group=clinic --when-ready") // its entry records that the earlier ones are committed
}

// openLeftVoter: b still knows w, and has quorum with it.
func (p *pool) openLeftVoter() {
	p.w.start()
	p.b.start()
	p.b.await("a quorum", func(s *v1.StatusResponse) bool { return s.Majority })
	p.b.awaitToDoCodes("STILL_VOTES")
	p.a.start()
	p.requireData("db", diskBlocks)
}

func (p *pool) awaitRecoveryCopy() {
	p.a.await("the recovery copy to catch up", func(s *v1.StatusResponse) bool {
		return findVM(s, "db").GetRecovery().GetState() == v1.Recovery_ON_TARGET
	})
}
