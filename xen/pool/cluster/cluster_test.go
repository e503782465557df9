package cluster

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
)

// openAlone returns the cluster of a member without peers or addresses, whose node has not started.
func openAlone(t *testing.T) *Cluster {
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	state := t.TempDir()
	log := events.Open("a", state, "", slog.New(slog.DiscardHandler))
	t.Cleanup(log.Close)
	c, err := Open(Config{Node: nodetest.Open(t), Events: log, Pool: "plant", Version: "1.2", State: state, Key: key, Silence: time.Second, Clock: time.Now})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func eventKinds(c *Cluster) (kinds []string) {
	list, _, _, _ := c.cfg.Events.After("")
	for _, e := range list {
		kinds = append(kinds, e.Kind)
	}
	return kinds
}

// A member that has just joined is a stranger for a moment, and nobody is warned of that.
func TestStrangerIsReportedOnlyIfItStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openAlone(t)
		connectFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				c.sawStranger(model.LinkA1, model.NoNode, "192.0.2.7:4711", nil)
			}
		}
		for range 2 {
			connectFor(strangerGrace)
			require.Empty(t, c.ToDo())
			time.Sleep(strangerExpiry)
		}
		require.Empty(t, eventKinds(c))

		connectFor(3 * strangerGrace)
		require.Equal(t, []string{"stranger"}, eventKinds(c))
		require.Len(t, c.ToDo(), 1)
		require.Contains(t, c.ToDo()[0].Text, "from 192.0.2.7 on a1")
		time.Sleep(strangerExpiry)
		require.Empty(t, c.ToDo())
	})
}

func TestClockSkewIsReportedOnce(t *testing.T) {
	c := openAlone(t)
	c.noteClock(2, maxSkew)
	require.Empty(t, c.ToDo())
	c.noteClock(2, -time.Hour)
	c.recheckClock(2)
	c.noteClock(2, -2*time.Hour)
	require.Equal(t, []string{"clock"}, eventKinds(c))
	require.Contains(t, c.ToDo()[0].Text, "differ by 2h0m0s")
	c.noteClock(2, time.Second)
	require.Empty(t, c.ToDo())
}

func TestInvitationCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openAlone(t)
		nodetest.Run(t, c.node)
		invite := func(name string) []byte {
			text, err := c.Invite(t.Context(), member.Host, name)
			require.NoError(t, err)
			token, err := member.ParseToken(text)
			require.NoError(t, err)
			return token.Secret
		}
		_, err := c.Invite(t.Context(), member.Host, "a")
		require.ErrorAs(t, err, new(RefusedError))

		secret, m := invite(""), link.Member{Name: "a"}
		_, err = c.redeem(&m, secret)
		require.ErrorAs(t, err, new(RefusedError))
		m.Name = "b"
		role, err := c.redeem(&m, secret)
		require.NoError(t, err, "a refusal does not use up the token")
		require.Equal(t, member.Host, role)
		_, err = c.redeem(&m, secret)
		require.ErrorContains(t, err, "used")

		c.cfg.Clock = func() time.Time { return time.Now().Add(-time.Hour - time.Second) }
		_, err = c.redeem(&m, invite("c"))
		require.ErrorContains(t, err, "an hour")
	})
}

func TestReleaseIsRegistered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openAlone(t)
		nodetest.Run(t, c.node)
		go c.Run()
		for _, release := range []hypervisor.Release{{Xen: "4.17.3"}, {Xen: "4.20.0"}} {
			require.NoError(t, c.node.Do(func() { c.SetRelease(release) }))
			time.Sleep(3 * CheckInterval)
			var stored hypervisor.Release
			require.NoError(t, c.node.Do(func() { stored = c.node.Release(1) }))
			require.Equal(t, release, stored)
		}
	})
}

func TestCallAllLeavesOutWhoDoesNotReply(t *testing.T) {
	c := openAlone(t)
	c.OnRequest(func(_ context.Context, q *Request, r *Reply) { r.Home = &HomeState{Checking: q.Home.Check} })
	replies := map[model.NodeID]Reply{}
	c.CallAll(t.Context(), model.Nodes(1, 2), Request{Home: &HomeRequest{Check: true}}, func(id model.NodeID, r *Reply) { replies[id] = *r })
	require.Len(t, replies, 1)
	require.Equal(t, "1.2", replies[1].Version)
	require.True(t, replies[1].Home.Checking)
}

// Members of earlier releases send and expect these keys.
func TestWireFormat(t *testing.T) {
	const when = `"time":"2026-01-02T03:04:05Z"`
	for text, value := range map[string]any{
		`{"machine":true,"guest":"g","grow":{"vm":3,"disks":null},"runs":3,"progress":true,"home":{"vm":3,"check":true},` + when + `}`: &Request{},
		`{` + when + `,"version":"1","machine":{"free":1},"broken":{"a":"x"},"wrong":{"b":"y"},"unbootable":{"c":"z"},"grow":"","runs":true,
		"progress":[{"name":"db","revision":"4","state":2,"note":"n","copiedPercent":0,"readyInSeconds":9}],
		"home":{"generation":4,"guest":true,"forced":true,"settled":true,"checking":true,"checked":5,"changed":true,"released":"/r"}}`: &Reply{},
	} {
		require.NoError(t, json.Unmarshal([]byte(text), value))
		encoded, err := json.Marshal(value)
		require.NoError(t, err)
		require.JSONEq(t, text, string(encoded))
	}
}
