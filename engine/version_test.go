package engine_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"holdfast/engine"
	"holdfast/engine/model"
)

// protectedPool returns two hosts and a witness with an ft VM that has its redundancy, primary on 1.
func protectedPool(t *testing.T, configure func(*engine.Config)) *runner {
	r := newRunner(t, 3, configure)
	r.create(model.LevelFT, 1, false)
	r.run(3 * time.Second)
	require.Equal(t, model.Nodes(1, 2), r.members[1].node.Pool().VM(1).InSync)
	return r
}

// passedOn returns a control message that member 3 passes on from 2 to 1 while their links are cut.
func passedOn(t *testing.T, r *runner) model.Message {
	r.members[1].cut[2], r.members[2].cut[1] = true, true
	for range 100_000 {
		for i := range r.queue {
			if m := &r.queue[i].ev.Message; m.Kind == model.MsgControl && m.From == 3 && m.To == 1 && m.Subject == 2 {
				return *m
			}
		}
		r.run(linkDelay / 2)
	}
	require.Fail(t, "nothing was passed on")
	return model.Message{}
}

// voteRequest is the data of a request for a vote that nobody can refuse for lack of a newer log.
func voteRequest(t *testing.T, from, to model.NodeID, term uint64) []byte {
	data, err := proto.Marshal(&pb.Message{
		Type: pb.MsgVote.Enum(), From: new(uint64(from)), To: new(uint64(to)), Term: new(term), Index: new(term), LogTerm: new(term - 1),
	})
	require.NoError(t, err)
	return append([]byte{model.FormatVersion}, data...)
}

// answers counts the control messages among the effects.
func answers(effects []model.Effect) (n int) {
	for i := range effects {
		if effects[i].Kind == model.EffectSend && effects[i].Message.Kind == model.MsgControl {
			n++
		}
	}
	return n
}

func TestMessagePassedOnFromAnEarlierLifeIsDropped(t *testing.T) {
	r := protectedPool(t, nil)
	late := passedOn(t, r)
	require.Equal(t, r.members[2].incarnation, late.ID, "it carries its author's life")
	r.kill(2, false)
	r.start(2)
	r.members[1].cut[2], r.members[2].cut[1] = false, false
	r.run(2 * time.Second)

	// A request for a vote in a higher term is answered whatever else happens, so the answer
	// tells whether it was let through.
	vote := late
	vote.Data = voteRequest(t, 2, 1, 1_000)
	arrives := model.Event{Kind: model.EventMessage, Link: model.LinkManagement, Message: vote}
	require.Zero(t, answers(r.members[1].node.Step(r.now, &arrives)))
	arrives.Message.ID = r.members[2].incarnation
	require.NotZero(t, answers(r.members[1].node.Step(r.now, &arrives)))
}

// TestOverrideWhereADecisionCannotBeRead: an override would decide what is in the member's log. It must not decide what it cannot read:
// the pool's state would be lost.
func TestOverrideWhereADecisionCannotBeRead(t *testing.T) {
	r := protectedPool(t, nil)
	leader := r.members[1].node.Leader()
	follower := model.Nodes(1, 2).Without(leader).First()
	for _, id := range []model.NodeID{leader, 3} { // the entry comes to the follower, and nobody learns that it has it
		r.members[follower].cut[id] = true
	}
	r.members[leader].cut[3] = true
	list, err := r.members[leader].node.ProposeRaw(r.now, []byte{model.FormatVersion + 1, 7})
	require.NoError(t, err)
	for i := range list {
		r.perform(leader, r.members[leader], &list[i])
	}
	r.run(20 * time.Millisecond)
	r.kill(leader, true)
	r.kill(3, true)
	r.run(2 * time.Second)
	before := r.members[follower].node.Pool().VM(1)

	r.trace = nil
	r.submit(follower, model.Command{Kind: model.CommandDeclareDead, Node: leader})
	r.run(2 * time.Second)
	trace := strings.Join(r.trace, "\n")
	require.Contains(t, trace, "notify refused")
	require.NotContains(t, trace, "outgrown")
	require.Equal(t, before, r.members[follower].node.Pool().VM(1))
}

// TestOverrideOfOneThatIsHeard: nobody is declared dead who is heard, here or by another member; without power he may be.
func TestOverrideOfOneThatIsHeard(t *testing.T) {
	r := protectedPool(t, nil)
	overrides := func() int {
		r.submit(1, model.Command{Kind: model.CommandDeclareDead, Node: 2})
		r.run(time.Second)
		return len(r.members[1].node.Pool().Overrides())
	}
	require.Zero(t, overrides())
	r.members[1].cut[2], r.members[2].cut[1] = true, true
	r.run(time.Second)
	require.Zero(t, overrides(), "the witness hears it")
	r.kill(2, true)
	r.run(time.Second)
	require.Equal(t, 1, overrides())
}

func TestMemberThatCannotReadADecisionLetsNothingOut(t *testing.T) {
	r := protectedPool(t, nil)
	leader := r.members[1].node.Leader()
	list, err := r.members[leader].node.ProposeRaw(r.now, []byte{model.FormatVersion + 1, 7})
	require.NoError(t, err)
	for i := range list {
		r.perform(leader, r.members[leader], &list[i])
	}
	r.run(10 * time.Second)
	said := strings.Join(r.trace, "\n")
	require.Contains(t, said, "1: notify outgrown node=1")
	require.Contains(t, said, "1: vm=1 hold")
	for i := range r.queue {
		require.NotEqual(t, model.NodeID(1), r.queue[i].ev.Message.From, "it says nothing any more")
	}

	// A restart of the same version changes nothing, and the records are as they were.
	records := len(r.members[1].records)
	r.kill(1, false)
	r.trace = nil
	r.start(1)
	r.run(time.Second)
	require.Len(t, r.members[1].records, records)
	for _, line := range r.trace {
		require.True(t, strings.Contains(line, "vm=1 hold") || strings.Contains(line, "notify outgrown"), line)
	}
	require.Contains(t, strings.Join(r.trace, "\n"), "vm=1 hold")
}

// recorded returns what the members of a pool persisted in an earlier version.
func recorded(t *testing.T, path string) map[int][]model.Record {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	records := map[int][]model.Record{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var member, kind int
		var data string
		_, err := fmt.Sscanf(line, "%d %d %s", &member, &kind, &data)
		require.NoError(t, err, line)
		b, err := hex.DecodeString(data)
		require.NoError(t, err, line)
		records[member] = append(records[member], model.Record{Kind: model.RecordKind(kind), Data: b})
	}
	return records
}

// startedFrom returns a pool that has run for a while, from what its members persisted in an earlier version.
func startedFrom(t *testing.T, file string) *runner {
	records := recorded(t, filepath.Join("testdata", file))
	require.Len(t, records, 3)
	r := &runner{t: t, incarnation: 1000, members: make([]*testMember, 4), hosts: model.Nodes(1, 2), witnesses: model.Nodes(3)}
	for id := 1; id <= 3; id++ {
		r.members[id] = newTestMember()
		r.members[id].records = records[id]
	}
	for id := 1; id <= 3; id++ {
		r.start(model.NodeID(id))
	}
	r.run(20 * time.Second)
	return r
}

func TestStateOfTheFirstVersion(t *testing.T) {
	r := startedFrom(t, "records-protocol1")
	for id := 1; id <= 3; id++ {
		c := r.members[id].node.Pool().VM(1)
		require.Greater(t, c.Gen, model.Gen(6))
		require.Equal(t, model.NodeID(1), c.Primary, "the only copy in sync is the truth")
		require.Equal(t, model.Nodes(1, 2), c.InSync)
	}
	require.NotContains(t, strings.Join(r.trace, "\n"), "outgrown")
}

func TestStateOfTheSecondVersion(t *testing.T) {
	r := startedFrom(t, "records-protocol2")
	r.submit(1, model.Command{Kind: model.CommandMaintain, Node: 2, ID: 7})
	r.submit(3, model.Command{Kind: model.CommandDocument, Data: "text", ID: 8})
	r.run(5 * time.Second)
	for id := 1; id <= 3; id++ {
		state := r.members[id].node.Pool()
		require.Equal(t, model.LevelHA, state.VM(1).Level)
		require.Equal(t, model.NodeID(1), state.VM(1).Primary)
		require.EqualValues(t, 1024, state.Rules().VM(1).Memory)
		require.NotZero(t, state.Document(model.DocumentKey{}).Revision)
	}
	trace := strings.Join(r.trace, "\n")
	require.NotContains(t, trace, "outgrown")
	require.Contains(t, trace, "notify done node=2 order=7")
}
