package notify

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/observe/notify/channel"
	"holdfast/xen/observe/notify/incident"
	"holdfast/xen/pool/cluster"
)

const methodExchange = "notify.exchange"

const (
	// exchangeInterval is how often members exchange although nothing has changed, to notice one that no longer takes part.
	exchangeInterval = 30 * time.Second
	// exchangePause is the least time between two exchanges with a member that did not answer.
	exchangePause = 2 * time.Second
)

// summary is what a member tells the others about itself.
type summary struct {
	Active         bool               `json:"active"`
	Quorum         bool               `json:"quorum,omitempty"`
	Revision       uint64             `json:"revision"` // of its settings
	Best           candidate          `json:"best"`     // of those that it has reached
	Problems       []incident.Problem `json:"problems,omitempty"`
	ToDo           []string           `json:"toDo,omitempty"`
	HeartbeatFails bool               `json:"heartbeatFails,omitempty"`
}

// exchange is both the request and its answer.
type exchange struct {
	summary
	Ledger json.RawMessage `json:"ledger"`
}

// peer is another member that this one hears.
type peer struct {
	summary // zero unless the last exchange succeeded

	tried   bool
	calling bool
	sent    [sha256.Size]byte // of the last request that it answered
	next    time.Time         // of the next exchange, if nothing changes
	pause   time.Time         // until which there is none
}

func (n *Notifier) peer(id model.NodeID) *peer {
	if n.peers[id] == nil {
		n.peers[id] = &peer{}
	}
	return n.peers[id]
}

func (n *Notifier) forgetSilentPeers() {
	for id := range n.peers {
		if !n.view.heard.Has(id) {
			delete(n.peers, id)
		}
	}
}

// outgoing returns what this member has to tell. It shares no memory that will change.
func (n *Notifier) outgoing() *exchange {
	v := &n.view
	x := &exchange{summary: summary{Active: v.active, Quorum: v.quorum, Revision: v.revision, Best: n.reached()[0], Problems: v.problems}}
	if len(x.Problems) > 0 {
		x.ToDo = n.view.status.ToDo
	}
	x.HeartbeatFails = !n.courier(channel.Heartbeat).FailingSince.IsZero()
	x.Ledger = mustEncode(&n.state.Ledger)
	return x
}

func mustEncode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // it is plain data
	}
	return data
}

// share begins an exchange with each member that lacks something.
func (n *Notifier) share(now time.Time) {
	request := n.outgoing()
	digest := sha256.Sum256(mustEncode(request))
	for id := range n.view.heard.All() {
		p := n.peer(id)
		if p.calling || now.Before(p.pause) || p.sent == digest && now.Before(p.next) {
			continue
		}
		p.calling = true
		n.background(func(ctx context.Context) func() {
			answer, err := cluster.Ask[exchange, exchange](ctx, n.cfg.Cluster, id, methodExchange, request, 0)
			return func() {
				p.calling, p.tried = false, true
				if now := time.Now(); err == nil {
					p.sent, p.next = digest, now.Add(exchangeInterval)
					n.learn(p, answer)
				} else {
					p.summary, p.next, p.pause = summary{}, now, now.Add(exchangePause)
				}
			}
		})
	}
}

func (n *Notifier) answerExchange(ctx context.Context, from model.NodeID, request *exchange) (answer *exchange, err error) {
	err = n.do(ctx, func() {
		p := n.peer(from)
		p.tried, p.pause = true, time.Time{}
		n.learn(p, request)
		answer = n.outgoing()
	})
	return answer, err
}

func (n *Notifier) learn(p *peer, x *exchange) {
	var theirs incident.Ledger
	if err := json.Unmarshal(x.Ledger, &theirs); err != nil {
		n.node.Log().Warn("cannot decode another member's record of notifications", "error", err)
		p.summary = summary{}
		return
	}
	p.summary, n.newest = x.summary, max(n.newest, x.Revision)
	n.state.Ledger.Merge(&theirs)
}
