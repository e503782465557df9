package vm

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

var sharedBranch = model.Branch{Gen: 2, ID: 9}

// returned is host 1 just after its start, with the only copy in sync. Host 2 is silent, and host 3 has the recovery copy.
func returned(recoveryHost Peer) *VM {
	v := homes(1, 2)
	v.cfg.Level, v.cfg.InSync, v.cfg.Recovery = model.LevelHA, model.Nodes(1), 3
	v.n().peers[2], v.n().peers[3] = Peer{Silent: true}, recoveryHost
	v.disk.state, v.disk.record.own = open, &model.CopyRecord{History: []model.Branch{sharedBranch}, Private: true, Progress: 5}
	return v
}

var reachable = Peer{Incarnation: 1, Member: true}

func TestStartWaitsOnlyForAHostThatCanAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		peer  Peer
		waits bool
	}{
		"it is heard":         {reachable, true},
		"nobody has heard it": {Peer{}, false},
		"it is silent":        {Peer{Incarnation: 1, Member: true, Silent: true}, false},
	} {
		v := returned(c.peer)
		assert.Equal(t, c.waits, v.inquire(), name)
		v.n().now = v.now().Add(settings.Timing.ColdStartAfter)
		assert.False(t, v.inquire(), "%s, and never answers", name)
	}
}

// After a quick reset, that host may only not have admitted this one yet.
func TestStartWaitsForASilentHostThatOthersHear(t *testing.T) {
	v := returned(Peer{Silent: true})
	v.n().heardByOthers = model.Nodes(2)
	assert.True(t, v.inquire())
	v.n().now = v.now().Add(settings.Timing.ColdStartAfter)
	assert.False(t, v.inquire(), "the wait is bounded")
}

func TestOnlyAProofKeepsACopyFromStarting(t *testing.T) {
	record := func(common uint64, history ...model.Branch) []byte {
		return (&model.CopyRecord{History: history, Progress: common, Common: common}).Encode()
	}
	for name, c := range map[string]struct {
		answer       model.Message
		waits, stale bool
	}{
		"as far":             {answer: model.Message{Gen: 3, Data: record(5, sharedBranch)}},
		"an earlier release": {},
		"another history":    {answer: model.Message{Gen: 3, Data: record(6, model.Branch{Gen: 2, ID: 8})}},
		"further on":         {answer: model.Message{Gen: 3, Data: record(6, sharedBranch)}, stale: true},
		"a later branch":     {answer: model.Message{Gen: 3, Data: record(1, model.Branch{Gen: 3, ID: 10}, sharedBranch)}, stale: true},
		"a later generation": {answer: model.Message{Gen: 4, Data: record(1, model.Branch{Gen: 4, ID: 10}, sharedBranch)}, waits: true},
	} {
		v := returned(reachable)
		require.True(t, v.inquire())
		c.answer.Kind, c.answer.From, c.answer.ID = model.MsgProbeAck, 3, v.n().out.List[0].Message.ID
		v.Receive(&c.answer)
		v.reviewRecord()
		assert.Equal(t, c.waits, v.inquire(), name)
		assert.Equal(t, c.stale, v.OnlyCopyStale(), name)
	}
}
