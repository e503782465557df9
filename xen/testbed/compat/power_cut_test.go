package compat

import (
	"testing"

	v1 "holdfast/xen/api/holdfast/v1"
)

// TestPowerCutInAMixedPool: a released host has no answer about doubtful blocks, and must not keep the resync waiting for one. It also
// opens a copy in which today's release has left hints.
func TestPowerCutInAMixedPool(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	p := newPool(t, today, released, released)
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	written := 0
	writeAndCut := func() {
		p.a.write("db.disk", written, written+diskBlocks)
		written += diskBlocks
		for _, m := range p.members() {
			m.kill() // each start counts as a boot, so this voids the checksums
		}
	}

	writeAndCut()
	p.start()
	p.requireData("db", written)
	p.a.awaitNothingToDo()

	writeAndCut()
	p.w.start()
	p.a.start()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.verify("db.disk", written, diskBlocks)
	p.a.kill()
	p.a.program = released
	p.a.start()
	p.b.start()
	p.requireData("db", written)
	p.a.awaitNothingToDo()
}
