// Package audit copies the events that record who did what, and what the pool has deleted by itself, to all members. So any of them
// can tell, and a lost host takes none with it.
//
// A member sends its actions to each of the others when it records one, when it starts, and when that member joins or returns. It
// sends all that it has not sent yet, also those that it got from others, and the receiver drops the ones that it has. That is best
// effort: no action waits for it, and a member that was away gets only the newest 200.
//
// The node's loop owns the state. A goroutine runs for each member that lacks something, and none otherwise.
//
// The wiring calls Start before it starts the node.
package audit

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

const (
	// methodActions takes a v1.EventsResponse.
	methodActions = "audit.actions"
	// maxBatch is how many actions are sent at once. Older ones are skipped.
	maxBatch = 200
	// retryInterval is the pause after a member could not be reached.
	retryInterval = 2 * time.Second
)

// Config is what Start needs.
type Config struct {
	Node    node.Observed
	Events  *events.Log
	Cluster *cluster.Cluster
}

type forwarder struct {
	cfg  Config
	node node.Observed

	sent    [model.MaxNode + 1]uint64 // the number of the newest action that each member has confirmed
	sending model.NodeSet
}

// Start has actions copied to and from the other members, until the node ends.
func Start(cfg Config) {
	f := &forwarder{cfg: cfg, node: cfg.Node}
	cluster.Handle(cfg.Cluster, methodActions, f.receive)
	cfg.Events.OnAction(func() { go f.sendToAll() })
	cfg.Node.OnNotice(func(n *model.Notice) {
		if n.Kind == model.NoticeJoined || n.Kind == model.NoticeHeard {
			f.sent[n.Node] = 0 // it may be a new machine, or have lost its last events with its power
			f.sendTo(n.Node)
		}
	})
	go f.sendToAll()
}

// sendToAll is not for the loop.
func (f *forwarder) sendToAll() {
	_ = f.node.Inspect(func(s *node.Snapshot) { // or the daemon ends
		for id := range s.Members().All().All() {
			f.sendTo(id)
		}
	})
}

func (f *forwarder) sendTo(id model.NodeID) {
	if id != f.node.Self() && !f.sending.Has(id) && len(f.due(id)) > 0 {
		f.sending = f.sending.With(id)
		go f.deliver(id)
	}
}

// due returns the actions that a member may lack.
func (f *forwarder) due(id model.NodeID) []*v1.Event {
	return f.cfg.Events.Actions(f.sent[id], maxBatch)
}

// deliver returns when a member has all actions, or has left the pool. It is not for the loop.
func (f *forwarder) deliver(id model.NodeID) {
	for {
		var actions []*v1.Event
		var heard model.NodeSet
		if f.node.Inspect(func(s *node.Snapshot) {
			if heard, _ = s.Reach(); s.Members().All().Has(id) {
				actions = f.due(id)
			}
			if len(actions) == 0 {
				f.sending = f.sending.Without(id)
			}
		}) != nil || len(actions) == 0 {
			return
		}
		if !heard.Has(id) || f.send(id, actions) != nil {
			f.node.Sleep(retryInterval)
			continue
		}
		_ = f.node.Inspect(func(*node.Snapshot) { f.sent[id] = actions[len(actions)-1].Number }) // or the daemon ends
	}
}

func (f *forwarder) send(to model.NodeID, actions []*v1.Event) error {
	batch, err := protojson.Marshal(&v1.EventsResponse{Events: actions})
	if err == nil {
		_, err = cluster.Ask[json.RawMessage, struct{}](f.node.Context(), f.cfg.Cluster, to, methodActions, (*json.RawMessage)(&batch), 0)
	}
	return err
}

func (f *forwarder) receive(_ context.Context, _ model.NodeID, data *json.RawMessage) (*struct{}, error) {
	var batch v1.EventsResponse
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(*data, &batch); err != nil {
		return nil, err
	}
	f.cfg.Events.Adopt(batch.Events)
	return &struct{}{}, nil
}
