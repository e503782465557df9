package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/intentlog"
)

// A daemon of 2224dab does not update a copy's record. One that was left while the copy was partial must not count after the next upgrade.
func TestRecordFromBeforeADowngradeIsIgnored(t *testing.T) {
	t.Parallel()
	released := programOf(t, "2224dab")
	p := newPool(t, released, released, released)
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	p.a.write("db.disk", 0, diskBlocks)
	p.a.kill()
	p.b.awaitRunning(v1.VM_ONE_COPY)
	p.b.kill()
	p.w.kill()

	folder := filepath.Join(p.b.state, "disks", "db")
	stale := struct {
		Serial int        `json:"serial"`
		VM     model.VMID `json:"number"`
		model.CopyRecord
	}{7, 1, model.CopyRecord{Partial: true, History: []model.Branch{{Gen: 99, ID: 1}}}}
	require.NoError(t, os.WriteFile(filepath.Join(folder, "record"), append(make([]byte, intentlog.HeadBytes), intentlog.EncodeHead("holdfast record 1\n", stale)...), 0o600))
	for _, m := range p.members() {
		m.program = todaysProgram(t)
	}
	p.start()
	p.awaitRedundant(1)
	p.b.verify("db.disk", diskBlocks, diskBlocks)
}

// TestUpgradeInPlace: today's hosts recognize the very files that the release has claimed.
func TestUpgradeInPlace(t *testing.T) {
	t.Parallel()
	released := releasedProgram(t)
	p := newPool(t, released, released, released)
	p.found()
	p.addVM("db")
	for _, m := range p.members() {
		m.kill()
		m.program = todaysProgram(t)
	}
	p.start()
	p.requireData("db", diskBlocks)
	p.a.awaitNothingToDo()
}
