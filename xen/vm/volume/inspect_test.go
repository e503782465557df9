package volume

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/disk"
	"holdfast/xen/disk/intentlog"
)

func TestIncompleteCopyIsRecognizedAfterADowngrade(t *testing.T) {
	partial, whole := &storedRecord{CopyRecord: model.CopyRecord{Partial: true}}, &storedRecord{}
	for name, c := range map[string]struct {
		before     *storedRecord
		marked     []uint32
		incomplete bool
	}{
		"a first copy by the earlier release":       {nil, []uint32{0, 1, 2, 3}, true},
		"a first copy that saved its progress":      {partial, []uint32{2, 3}, true},
		"one that the earlier release completed":    {partial, nil, false},
		"one that it completed, and that fell back": {partial, []uint32{0, 2}, false},
		"a whole copy with a write at its end":      {whole, []uint32{3}, false},
		"such a copy that never had a record":       {nil, []uint32{3}, false},
	} {
		marked := model.NewBitmap(4)
		for _, x := range c.marked {
			marked.Set(x)
		}
		f := finding{head: &intentlog.Head{Extents: 4}, stored: c.before}
		assert.Equal(t, c.incomplete, f.looksIncomplete(marked), name)
	}
}

// roleIn returns the role of a volume whose VM is in generation gen, and follows one that was forgotten in generation past.
func (v testVolume) roleIn(past, gen model.Gen, inSync ...model.NodeID) *role {
	var r role
	v.do(func() { r = v.role() })
	r.past, r.head.Made = past, past+1
	r.Config = pool.Config{VM: r.head.VM, Gen: gen, Cause: pool.KindStart, InSync: model.Nodes(inSync...)}
	return &r
}

// leaveCopy makes a whole copy in a role, with a block of sevens, and closes it.
func (v testVolume) leaveCopy(r *role) {
	r.Cause, r.Primary = pool.KindCreate, r.self
	c, _, err := v.opener.open(r)
	require.NoError(v.t, err)
	require.NoError(v.t, c.Write(0, block(7), true))
	v.opener.close(flushAndSave)
}

func TestCopyOfAnotherVMOfTheSameNameIsSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		pastOfCopy, past model.Gen
		inSync           model.NodeID
		removed          string
	}{
		"forget has failed to release it":         {past: 7, inSync: 2},
		"the release got as far as the record":    {past: 7, inSync: 2, removed: recordFile},
		"the new VM was stopped before it ran":    {past: 7, inSync: 1},
		"an override has brought the old VM back": {pastOfCopy: 7, inSync: 2},
	} {
		t.Run(name, func(t *testing.T) {
			v := newHost(t).newVolume(1, "")
			o := v.opener
			v.leaveCopy(v.roleIn(c.pastOfCopy, c.pastOfCopy+1, 1))
			if c.removed != "" {
				require.NoError(t, os.Remove(filepath.Join(o.place.Folder, c.removed)))
			}

			r := v.roleIn(c.past, 9, c.inSync)
			f, err := o.inspect(r)
			require.NoError(t, err)
			require.Nil(t, f.record, "force-start and status must find no copy")
			opened, record, err := o.open(r)
			require.NoError(t, err)
			require.Equal(t, &model.CopyRecord{Partial: true}, record)
			require.Equal(t, block(0), readBlock(t, opened, 0))

			v.do(func() { v.ReleaseOrphan(1, c.past) }) // as the next daemon does
			v.orphans.Wait()
			kept, err := os.ReadFile(filepath.Join(v.Folder(), "db.released", "data"))
			require.NoError(t, err)
			require.Equal(t, block(7), kept[:len(block(7))])
		})
	}
}

func TestCopyStaysWithItsVM(t *testing.T) {
	v := newHost(t).newVolume(1, "")
	o := v.opener
	v.leaveCopy(v.roleIn(7, 8, 1))

	_, _, err := o.open(v.roleIn(0, 5, 2))
	require.ErrorIs(t, err, disk.ErrLater, "this host's log is behind")
	_, _, err = o.open(v.roleIn(12, 14, 1, 2))
	require.ErrorIs(t, err, disk.ErrOther, "the wrong file system may be mounted")
	late := v.roleIn(12, 0)
	late.forgotten = true
	_, _, err = o.open(late)
	require.ErrorIs(t, err, errForgotten)

	c, record, err := o.open(v.roleIn(7, 9, 2))
	require.NoError(t, err)
	require.False(t, record.Partial)
	require.Equal(t, block(7), readBlock(t, c, 0))
}
