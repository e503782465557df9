package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
)

// beats counts the heartbeats that a quiet pool of so many hosts sends in ten seconds. Each two neighbours have one VM,
// and heartbeats to members far away come every far intervals.
func beats(t *testing.T, hosts, far int) (n int) {
	t.Helper()
	r := newPool(t, hosts, 1<<(hosts+1)-2, 0, func(c *engine.Config) { c.Timing.Far = far })
	r.run(time.Second)
	for id := 1; id+1 <= hosts; id += 2 {
		r.step(model.NodeID(id), &model.Event{Kind: model.EventOperator, Command: model.Command{
			Kind: model.CommandCreate, VM: model.VMID(id), Level: model.LevelHA,
			Node: model.NodeID(id), Homes: model.Nodes(model.NodeID(id), model.NodeID(id+1)),
		}})
	}
	r.run(5 * time.Second)
	r.onSend = func(m *model.Message) {
		if m.Kind == model.MsgHeartbeat {
			n++
		}
	}
	r.run(10 * time.Second)
	return n
}

// Sixteen hosts send less than a quarter of what they would send if everybody spoke to everybody at full rate.
func TestHeartbeatsOfALargePool(t *testing.T) {
	for _, hosts := range []int{2, 4, 8, 16} {
		all, some := beats(t, hosts, 1), beats(t, hosts, 10)
		t.Logf("%2d hosts: %5d heartbeats a second at full rate, %5d as it is", hosts, all/10, some/10)
		require.InDelta(t, hosts*(hosts-1)*3*100, all, float64(all)/50)
		if hosts == 16 {
			require.Less(t, some*4, all)
		}
		if hosts == 2 {
			require.Equal(t, all, some)
		}
	}
}

// A partner is suspected as soon in a pool of sixteen hosts as in one of two, whoever votes.
func TestPartnerIsSuspectedAtOnce(t *testing.T) {
	for _, id := range []model.NodeID{3, 4, 5, 6} { // 5 votes, the others do not
		r := newPool(t, 16, 1<<17-2, 0, nil)
		r.run(time.Second)
		partner := id - 1 + id%2*2
		r.step(id, &model.Event{Kind: model.EventOperator, Command: model.Command{
			Kind: model.CommandCreate, VM: 1, Level: model.LevelFT, Node: id, Homes: model.Nodes(id, partner),
		}})
		r.run(2 * time.Second)
		require.False(t, r.members[id].node.Pool().VM(1).Exposed())
		lost := r.now
		r.kill(partner, true)
		for !r.members[id].node.Pool().VM(1).Exposed() {
			r.run(10 * time.Millisecond)
			require.Less(t, r.now.Sub(lost), 600*time.Millisecond, "the partner of %d", id)
		}
	}
}

// The hosts of a new VM were far from each other, and announce their new pace without waiting for the next heartbeat.
func TestNewPartnerIsSuspectedAtOnce(t *testing.T) {
	r := newPool(t, 16, 1<<17-2, 0, nil)
	r.run(time.Second + time.Millisecond)
	const id, partner = 3, 4
	status := func() engine.PeerStatus { return r.members[id].node.Others()[partner-2] }
	require.True(t, status().Far)
	r.step(id, &model.Event{Kind: model.EventOperator, Command: model.Command{
		Kind: model.CommandCreate, VM: 1, Level: model.LevelHA, Node: id, Homes: model.Nodes(id, partner),
	}})
	for r.members[partner].node.Pool().VM(1).Gen == 0 {
		r.run(linkDelay)
	}
	r.run(linkDelay)
	r.kill(partner, true)
	r.run(2 * engine.DefaultTiming().SuspectAfter)
	require.False(t, status().Heard)
}

// A far host sends few heartbeats, and in a pool of this size none of them has host 3 as its subject.
func TestHeartbeatOfAFarHostCountsAsContact(t *testing.T) {
	r := newPool(t, 16, 1<<17-2, 0, nil)
	r.run(time.Second)
	r.kill(16, true)
	r.kill(3, true)
	r.start(3)
	r.run(time.Second)
	r.step(3, &model.Event{Kind: model.EventOperator, Command: model.Command{
		Kind: model.CommandCreate, VM: 1, Level: model.LevelHA, Node: 3, Homes: model.Nodes(3, 4),
	}})
	r.run(time.Second)
	r.step(3, &model.Event{Kind: model.EventRequest, VM: 1, IO: model.IO{ID: 1, Op: model.OpWrite, Count: 1}})
	require.Equal(t, model.Nodes(16), r.members[3].node.Unheard())
	r.start(16)
	r.run(2 * time.Second)
	require.Empty(t, r.members[3].node.Unheard())
}

// TestWritesLeaveACutLinkBeforeItIsDown: patience with a silent host costs a guest nothing when only a cable fails. A member's new incarnation changes nothing in that.
func TestWritesLeaveACutLinkBeforeItIsDown(t *testing.T) {
	const patience = 5 * time.Second
	r := newRunner(t, 3, func(c *engine.Config) {
		c.Timing.SuspectAfter, c.Timing.ColdStartAfter, c.Mirror.IOTimeout = patience, 4*patience, 2*patience
	})
	r.create(model.LevelHA, 1, false)
	r.run(time.Minute)
	for incarnation := range uint64(2) {
		for _, id := range []model.NodeID{1, 2} {
			r.members[id].cutLinks = [model.NumLinks]bool{model.LinkA1: true, model.LinkA2: true}
		}
		began := r.now
		r.step(1, &model.Event{Kind: model.EventRequest, VM: 1, IO: model.IO{ID: 1 + incarnation, Op: model.OpWrite, Count: 1}})
		r.until(model.EffectComplete)
		require.Less(t, r.now.Sub(began), patience/5)
		require.Equal(t, model.Nodes(1, 2), r.members[1].node.Pool().VM(1).InSync)

		for _, id := range []model.NodeID{1, 2} {
			clear(r.members[id].cutLinks[:])
		}
		r.kill(2, false)
		r.start(2)
		r.run(3 * patience)
	}
}

// TestWhoStoodStillDrawsNoClients: its guest may run elsewhere by now. So it tells the switches nothing until it would have heard of that.
func TestWhoStoodStillDrawsNoClients(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.create(model.LevelHA, 1, false)
	r.run(3 * time.Second)
	for range 20 { // at any time between two announcements
		r.now, r.announced[1] = r.now.Add(time.Minute), model.NoNode
		r.run(engine.DefaultTiming().SuspectAfter / 2)
		require.Equal(t, model.NoNode, r.announced[1])
		r.run(3*time.Second + 37*time.Millisecond)
		require.Equal(t, model.NodeID(1), r.announced[1], "the others stood still as well")
	}
}

// The restored host hears nobody, so it cannot find out by itself, and its old settings might not deliver the alert.
func TestPeerReportsARolledBackLog(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	image := slices.Clone(r.members[2].records)
	r.create(model.LevelHA, 1, false)
	r.run(3 * time.Second)
	r.members[1].cut[2], r.members[3].cut[2] = true, true
	r.kill(2, true)
	r.members[2].records = image
	r.start(2)
	r.run(3 * time.Second)
	require.Len(t, r.said("1:", "amnesia"), 1)
	require.Empty(t, r.said("2:", "amnesia"))

	r.members[1].cut[2] = false
	r.run(3 * time.Second)
	require.Len(t, r.said("2:", "amnesia"), 1)
}
