package compat

import (
	"testing"

	v1 "holdfast/xen/api/holdfast/v1"
)

// An upgrade that skips a release is refused, and the VM goes on among the other members.
func TestUpgradeThatSkipsAReleaseHarmsNoVM(t *testing.T) {
	t.Parallel()
	outdated, today := programOf(t, "f1f78d1d"), todaysProgram(t)
	p := newPool(t, outdated, outdated, outdated)
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	p.a.write("db.disk", 0, diskBlocks)

	p.b.restartAs(today)
	p.b.awaitToDoCodes("MEMBER_OUTDATED")
	p.a.write("db.disk", diskBlocks, 2*diskBlocks)
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.verify("db.disk", 2*diskBlocks, diskBlocks)

	p.w.restartAs(today)
	p.a.restartAs(today)
	p.awaitRedundant(1)
	p.a.verify("db.disk", 2*diskBlocks, diskBlocks)
}
