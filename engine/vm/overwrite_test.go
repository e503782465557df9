package vm

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
)

// A primary without a record cannot ask for a full resync, so the secondary has to, as the source and as the target.
func TestResyncWithoutARecordIsFullAfterAnOverride(t *testing.T) {
	for gen, full := range map[model.Gen]bool{3: false, model.Gen(3).In(1): true} {
		for _, source := range []model.NodeID{1, 2} {
			v := homes(2, 1)
			v.cfg.Gen, v.cfg.InSync = gen, model.Nodes(source)
			v.disk.intent, v.disk.record.own = model.NewBitmap(settings.Mirror.Extents), &model.CopyRecord{Since: 1}
			v.disk.keep()
			assert.True(t, v.admitsResync(&model.Message{Kind: model.MsgResync, From: 1, Gen: gen, Session: 1}))
			var out model.Effects
			v.disk.replica.Open(1, 1, &out)
			intent, _ := model.ParseBitmap(out.List[0].Message.Data, settings.Mirror.Extents)
			assert.Equal(t, full, intent.Len() == settings.Mirror.Extents, "source %d in generation %v", source, gen)
		}
	}
}

func TestProgressIsSavedOnlyAgainstOneSource(t *testing.T) {
	branch := func(gen model.Gen) []model.Branch { return []model.Branch{{Gen: gen, ID: 1}} }
	for name, c := range map[string]struct {
		target model.CopyRecord
		saves  bool
	}{
		"a first copy":                    {model.CopyRecord{Partial: true}, true},
		"a copy of this source":           {model.CopyRecord{Partial: true, History: branch(5)}, true},
		"a copy of an earlier home":       {model.CopyRecord{Partial: true, History: branch(4)}, false},
		"a copy that may still be chosen": {model.CopyRecord{History: branch(5)}, false},
	} {
		source := model.CopyRecord{History: branch(6)}
		for self, records := range map[model.NodeID][2]*model.CopyRecord{1: {&source, &c.target}, 2: {&c.target, &source}} {
			v := homes(self, 3-self)
			v.cfg.Gen, v.cfg.InSync, v.cfg.Since = 7, model.Nodes(1), [2]model.Gen{5, 0}
			v.n().peers[3-self] = Peer{Member: true, Incarnation: 1}
			v.disk.record.own = records[0]
			v.partner.says(&model.Message{Kind: model.MsgReport, From: 3 - self, Incarnation: 1, Gen: 7, Data: records[1].Encode()})
			assert.Equal(t, c.saves, v.savesProgress(), "%s, seen from host %d", name, self)
		}
	}
}
