package notify

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/observe/notify/incident"
)

func TestRank(t *testing.T) {
	a, b, w := candidate{1, true, false}, candidate{2, true, false}, candidate{3, true, true}
	require.Equal(t, []candidate{w, a, b}, rank([]candidate{b, w, a}))
	w.Quorum = false
	require.Equal(t, []candidate{a, b, w}, rank([]candidate{b, w, a}))
}

func TestMyTurn(t *testing.T) {
	candidates := []candidate{{ID: 9}, {ID: 1}, {ID: 2}, {ID: 3}}
	for _, c := range []struct {
		failures int
		waited   time.Duration
		want     []model.NodeID
	}{
		{0, 0, []model.NodeID{9}},
		{1, 0, []model.NodeID{1}},
		{2, 0, []model.NodeID{2}},
		{3, minBackoff - 1, nil},
		{3, minBackoff, []model.NodeID{9}},
		{4, 0, []model.NodeID{1}},
		{6, minBackoff, nil},
		{3000, maxBackoff - 1, nil},
		{3000, maxBackoff, []model.NodeID{9}},
		{0, maxBackoff + 2*stallTime, []model.NodeID{9, 1}},
	} {
		var got []model.NodeID
		for _, member := range candidates {
			if myTurn(member.ID, candidates, c.failures, c.waited) {
				got = append(got, member.ID)
			}
		}
		require.Equal(t, c.want, got, "%d failures, %v ago", c.failures, c.waited)
	}
}

// The peers are those of host 1, in a pool with host 2 and witness 3.
func TestCandidates(t *testing.T) {
	a, b, w := candidate{1, true, false}, candidate{2, true, false}, candidate{3, true, true}
	active := func(best candidate) *peer {
		return &peer{summary: summary{Active: true, Quorum: true, Best: best}, tried: true}
	}
	for name, c := range map[string]struct {
		peers map[model.NodeID]*peer
		want  []candidate
	}{
		"all answer":                     {map[model.NodeID]*peer{2: active(w), 3: active(w)}, []candidate{w, a, b}},
		"the witness is silent":          {map[model.NodeID]*peer{2: active(a)}, []candidate{a, b}},
		"the witness has not answered":   {map[model.NodeID]*peer{2: active(a), 3: {tried: true}}, []candidate{a, b}},
		"only the other host reaches it": {map[model.NodeID]*peer{2: active(w)}, []candidate{w, a, b}},
	} {
		n := &Notifier{self: 1, peers: c.peers, view: view{quorum: true, witness: 3, heard: model.Nodes(2, 3)}}
		require.Equal(t, c.want, n.candidates(), name)
	}
}

func TestStuckChannels(t *testing.T) {
	now, id := time.Now(), incident.ID{Number: 1, Origin: "W"}
	for _, c := range []struct {
		waited map[string]time.Duration
		all    bool
		notes  int
	}{
		{map[string]time.Duration{}, false, 0},
		{map[string]time.Duration{"mail": stuckTime - 1}, false, 0},
		{map[string]time.Duration{"mail": stuckTime}, false, 1},
		{map[string]time.Duration{"mail": stuckTime, "webhook": stuckTime}, true, 0},
	} {
		n := &Notifier{self: 1, settled: true, couriers: map[string]*courier{}, view: view{active: true, channels: []string{"mail", "webhook"}}}
		n.state.Ledger.Queues = map[string]incident.Queue{}
		for name, waited := range c.waited {
			n.couriers[name] = &courier{head: id, first: now.Add(-waited)}
			n.state.Ledger.Queues[name] = incident.Queue{Waiting: []incident.Queued{{Message: incident.Message{ID: id}}}}
		}
		require.Equal(t, c.all, n.announceStuck(now), c.waited)
		require.Len(t, n.state.Ledger.Notes, c.notes, c.waited)
	}
}

// storedFormat1 must stay readable.
const storedFormat1 = `{"format":1,"cursor":"w:7","lastSuccess":{"mail":"2027-01-04T02:15:00Z"},"ledger":{"clock":4,
"queues":{"mail":{"waiting":[{"id":{"number":3,"origin":"W"},"thread":{"number":1,"origin":"W"},"time":"2027-01-04T02:20:00Z",
"subject":"s","body":"b","failures":2}],"done":{"W":1}}},
"open":[{"id":{"number":1,"origin":"W"},"version":{"number":4,"origin":"W"},"since":"2027-01-04T02:14:00Z","lastSent":"2027-01-04T02:20:00Z",
"title":"t","subject":"s","critical":true,"told":["host-lost/b"]}],"closed":{"A":9},
"notes":[{"id":{"number":2,"origin":"A"},"key":"failover/db/2","time":"2027-01-04T02:14:00Z","vm":"db","member":"b","to":"a","resumed":true}],
"reported":{"A":1},"recent":{"hung/db/a":"2027-01-04T02:00:00Z"},"report":{"version":{"number":1,"origin":"A"},"time":"2027-01-03T07:00:00Z"}}}`

func TestStateFile(t *testing.T) {
	f := newStateFile(t.TempDir(), slog.New(slog.DiscardHandler))
	require.NoError(t, os.WriteFile(f.path, []byte(storedFormat1), 0o600))
	s := f.read()
	require.JSONEq(t, storedFormat1, string(mustEncode(&s)))

	for _, unusable := range []string{"", storedFormat1[:200], `{"format":2,"ledger":{"clock":1}}`} {
		require.NoError(t, os.WriteFile(f.path, []byte(unusable), 0o600))
		require.Equal(t, incident.Ledger{}, f.read().Ledger)
	}
}
