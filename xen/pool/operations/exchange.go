package operations

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/cluster"
)

const (
	methodExchange = "operations.exchange"
	// exchangeTimeout is how long a member may take to answer, and retryInterval the pause after it has not.
	exchangeTimeout = 2 * time.Second
	retryInterval   = time.Second
	// batchTime is how long changes are collected. Most commands end within it, and then cost one exchange.
	batchTime = 50 * time.Millisecond
	// greetingTime is how long a daemon that has started looks for its peers. The engine reports only those that return later.
	greetingTime = 10 * time.Second
)

// update is both the argument and the result of methodExchange. It may be lost, repeated or overtaken.
type update struct {
	From    string   `json:"from"`              // the sender's incarnation
	Version uint64   `json:"version"`           // of the sender's records
	Running []string `json:"running,omitempty"` // the IDs of all that it runs
	Records []byte   `json:"records,omitempty"` // a v1.ListOperationsResponse with those that the receiver has not confirmed

	To       string `json:"to,omitempty"`       // the receiver's incarnation, as far as the sender knows
	Received uint64 `json:"received,omitempty"` // the newest version of that incarnation that the sender has
}

// peer is what this member knows about one incarnation of another.
type peer struct {
	incarnation string
	running     []string
	received    uint64 // its newest version that this member has
	confirmed   uint64 // this member's newest version that it has
}

func (r *Registry) greet() {
	n := r.cfg.Node
	for n.Sleep(retryInterval) && n.Uptime() < greetingTime {
		n.Soon(r.sendToAll)
	}
}

// reachable returns the members that this one hears, including itself. It is not for the loop.
func (r *Registry) reachable() (heard model.NodeSet, err error) {
	err = r.cfg.Node.Do(func() { heard, _ = r.cfg.Node.Reach() })
	return heard, err
}

// outdated returns the reachable members that lack a change. It runs in the loop, and needs the mutex.
func (r *Registry) outdated() (members model.NodeSet) {
	n := r.cfg.Node
	heard, _ := n.Reach()
	for id := range (heard & n.Members().All()).Without(n.Self()).All() {
		if r.peers[id].confirmed < r.version {
			members = members.With(id)
		}
	}
	return members
}

// sendToAll starts an exchange with each member that lacks a change. It runs in the loop.
func (r *Registry) sendToAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range (r.outdated() &^ r.sending).All() {
		r.sending = r.sending.With(id)
		go r.send(id)
	}
}

func (r *Registry) send(to model.NodeID) {
	n := r.cfg.Node
	if n.Sleep(batchTime) && r.exchange(n.Context(), to) != nil {
		n.Sleep(retryInterval)
	}
	r.mu.Lock()
	r.sending = r.sending.Without(to)
	r.mu.Unlock()
	n.Soon(r.sendToAll)
}

// Refresh fetches the changes of some members, and returns those whose records are now up to date. It is not for the loop.
func (r *Registry) Refresh(ctx context.Context, members model.NodeSet) model.NodeSet {
	self := r.cfg.Node.Self()
	current := model.Nodes(self)
	var calls sync.WaitGroup
	for id := range members.Without(self).All() {
		calls.Go(func() {
			if r.exchange(ctx, id) == nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				current = current.With(id)
			}
		})
	}
	calls.Wait()
	return current
}

// exchange sends a member what it lacks, and takes what it answers.
func (r *Registry) exchange(ctx context.Context, with model.NodeID) error {
	mine, err := r.compose(with)
	if err != nil {
		return err
	}
	theirs, err := cluster.Ask[update, update](ctx, r.cfg.Cluster, with, methodExchange, mine, exchangeTimeout)
	if err != nil {
		return err
	}
	return r.merge(with, theirs)
}

func (r *Registry) answerExchange(_ context.Context, from model.NodeID, theirs *update) (*update, error) {
	if err := r.merge(from, theirs); err != nil {
		return nil, err
	}
	r.cfg.Node.Soon(r.sendToAll) // it may be a new incarnation, and this answer may be lost
	return r.compose(from)
}

// compose returns the update for a member. A new incarnation also gets the copies that no owner would send it.
func (r *Registry) compose(to model.NodeID) (_ *update, err error) {
	r.mu.Lock()
	p := &r.peers[to]
	u := &update{From: r.incarnation, Version: r.version, To: p.incarnation, Received: p.received}
	for _, record := range r.running {
		u.Running = append(u.Running, record.id)
	}
	var records v1.ListOperationsResponse
	for _, e := range r.entries {
		if e.version > p.confirmed || p.confirmed == 0 && r.runner(e) == model.NoNode {
			records.Operations = append(records.Operations, e.op)
		}
	}
	r.mu.Unlock()

	u.Records, err = proto.Marshal(&records)
	return u, err
}

func (r *Registry) merge(from model.NodeID, u *update) error {
	var records v1.ListOperationsResponse
	if err := proto.Unmarshal(u.Records, &records); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.peers[from]
	if p.incarnation != u.From {
		*p = peer{incarnation: u.From}
	}
	if u.To == r.incarnation {
		p.confirmed = max(p.confirmed, u.Received)
	}
	// An update for an earlier incarnation of this member omits what that one had.
	complete := u.To == r.incarnation || u.To == ""
	if u.Version >= p.received {
		p.running = u.Running
		if complete {
			p.received = u.Version
		}
	}
	for _, op := range records.Operations {
		if known := r.entries[op.Id]; known == nil || known.op.Revision < op.Revision {
			r.entries[op.Id] = &entry{op: op, stored: time.Now()}
		}
	}
	r.announce()
	return nil
}
