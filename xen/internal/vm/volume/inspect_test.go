package volume

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
	"holdfast/xen/disk/marks"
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
		f := finding{head: &marks.Head{Extents: 4}, stored: c.before}
		assert.Equal(t, c.incomplete, f.looksIncomplete(marked), name)
	}
}
