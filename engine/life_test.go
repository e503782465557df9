package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestSessionsOfLives: no incarnation has a session of another one, of this node or of another, and a later incarnation is followed whatever its numbers are.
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
// first one of another incarnation is newer than all before.
func TestOvertakenHeartbeat(t *testing.T) {
	n := testNode(t, 1)
	n.now = n.graceUntil.Add(time.Second)
	p := &n.peers[2]
	pace := uint32(1)
	beat := func(incarnation uint64, seq model.Seq, link model.Link, heard uint8) {
		n.receive(&model.Event{Kind: model.EventMessage, Link: link, Message: model.Message{
			Kind: model.MsgHeartbeat, From: 2, To: 1, Incarnation: incarnation, Seq: seq, Links: heard, Count: pace}})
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

func TestMemberBeforeThePreviousReleaseIsRefused(t *testing.T) {
	n := testNode(t, 1)
	heartbeat := func(incarnation uint64, version uint8) PeerStatus {
		m := model.Message{Kind: model.MsgHeartbeat, From: 2, To: 1, Incarnation: incarnation, Seq: 1, Version: version}
		n.receive(&model.Event{Kind: model.EventMessage, Message: m})
		return n.Others()[0]
	}
	require.Equal(t, model.OldestProtocol, n.Others()[0].Protocol, "it has not been heard")

	status := heartbeat(5, model.OldestProtocol-1)
	require.False(t, status.Heard)
	require.Equal(t, model.OldestProtocol-1, status.Protocol)
	require.False(t, n.inIncarnation(&n.peers[2], 5), "a message that another member passes on")
	require.Zero(t, n.peers[2].incarnation)

	heartbeat(6, model.OldestProtocol)
	require.EqualValues(t, 6, n.peers[2].incarnation, "it was upgraded")
	require.Equal(t, model.OldestProtocol, heartbeat(5, model.OldestProtocol-1).Protocol, "a late message of its earlier daemon")
}
