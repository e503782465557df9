package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestSessionsOfLives: no life has a session of another one, of this node or of another, and a later life is followed whatever its numbers are.
func TestSessionsOfLives(t *testing.T) {
	n, other := testNode(t, 1), testNode(t, 2)
	n.incarnation, n.sessions = 1, 1<<20
	last := n.nextSession()
	other.incarnation, other.sessions = 1, 1<<20
	require.NotEqual(t, last, other.nextSession())
	n.sessions = 1<<26 - 2
	last = n.nextSession()
	require.Greater(t, n.nextSession(), last, "more than the bits for it")
	n.incarnation, n.sessions = 5, 0
	require.Greater(t, n.nextSession(), last)
	require.Greater(t, n.nextSession(), other.nextSession())
}

// TestOvertakenHeartbeat: a heartbeat that comes over a slow link after a newer one shows that this link works, and when the next one is due there. The
// first one of another life is newer than all before.
func TestOvertakenHeartbeat(t *testing.T) {
	n := testNode(t, 1)
	n.now = n.graceUntil.Add(time.Second)
	p := &n.peers[2]
	pace := uint32(1)
	beat := func(life uint64, seq model.Seq, link model.Link, heard uint8) {
		n.receive(&model.Event{Kind: model.EventMessage, Link: link, Message: model.Message{
			Kind: model.MsgHeartbeat, From: 2, To: 1, Incarnation: life, Seq: seq, Links: heard, Count: pace}})
	}
	const both, second = 1<<model.LinkA1 | 1<<model.LinkA2, 1 << model.LinkA2
	beat(5, 8, model.LinkA1, both)
	beat(5, 9, model.LinkA2, second)
	require.True(t, p.links[model.LinkA2].up)
	require.False(t, p.links[model.LinkA1].up, "it hears nothing of us there")

	n.now = n.now.Add(n.cfg.Timing.SuspectAfter - 1)
	beat(5, 7, model.LinkA1, both)
	require.False(t, p.links[model.LinkA1].up)
	require.Equal(t, n.now, p.links[model.LinkA1].heardAt)
	beat(5, 10, model.LinkA2, both)
	require.True(t, p.links[model.LinkA1].up)

	beat(6, 1, model.LinkA2, second)
	require.False(t, p.links[model.LinkA1].up)
	beat(6, 0, model.LinkA2, both) // of one that was downgraded
	require.True(t, p.links[model.LinkA1].up)

	for _, pace = range []uint32{10, 1} { // a link that is always slower says itself when the next one is due
		newest := p.beat + 2
		beat(7, newest, model.LinkA2, both)
		beat(7, newest-1, model.LinkA1, both)
		require.Equal(t, time.Duration(pace)*n.cfg.Timing.SuspectAfter, n.patience(p, int(model.LinkA1)))
	}
}

// TestVersionIsHeardAtOnce: whatever comes first from a member tells its version; what is not a heartbeat and says none, as
// of members of an earlier build, tells nothing.
func TestVersionIsHeardAtOnce(t *testing.T) {
	n := testNode(t, 1)
	for _, c := range []struct {
		message model.Message
		known   uint8
	}{
		{model.Message{Kind: model.MsgReport}, model.Protocol1},
		{model.Message{Kind: model.MsgReport, Version: model.Protocol2}, model.Protocol2},
		{model.Message{Kind: model.MsgReport}, model.Protocol2},
		{model.Message{Kind: model.MsgHeartbeat}, model.Protocol1},
	} {
		c.message.From, c.message.To, c.message.Incarnation = 2, 1, 5
		n.receive(&model.Event{Kind: model.EventMessage, Message: c.message})
		require.Equal(t, c.known, n.peers[2].protocol)
	}
}

// TestUnknownVersionOfADeadMemberBlocksNothing: a member whose last message was relayed has never said which version it runs.
func TestUnknownVersionOfADeadMemberBlocksNothing(t *testing.T) {
	n := testNode(t, 1)
	p := &n.peers[2]
	require.True(t, n.inLife(p, 5))
	require.NotEmpty(t, n.tooOld(model.Protocol8), "it may be old, and is about to be heard")
	p.suspected = true
	require.Empty(t, n.tooOld(model.Protocol8))

	n.receive(&model.Event{Kind: model.EventMessage, Message: model.Message{
		Kind: model.MsgHeartbeat, From: 2, To: 1, Incarnation: 5, Seq: 1, Version: model.Protocol7}})
	p.suspected = true
	require.NotEmpty(t, n.tooOld(model.Protocol8), "it is old, and may only be rebooting")
}
