// Package operations keeps the records of commands and scheduled backups, and serves them on every member.
//
//	Begin ──► RUNNING ──► SUCCEEDED, REFUSED, FAILED, CANCELLED or NOT_KNOWN
//
// The member that carries an operation out owns its record. Only the owner changes it, and ends it exactly once, except that a
// scheduled backup returns from FAILED to RUNNING when it is retried. The other members hold copies, which the owner sends them as they
// change. A copy counts as running only while its owner is reachable and says so.
// Otherwise it is shown as NOT_KNOWN: for good if that daemon has ended, and until it returns if it was only cut off.
// The exception is the record of a rollout, which often reboots that owner. Each member ends its copy with the outcome in the pool's log.
// Likewise, a member that takes back an interrupted revert or restore ends that record for all.
//
// Records are not in the control log, so they need no quorum. They are not on disk either: a daemon that starts gets them from the
// others, and the events are the durable history.
//
// A mutex guards the state. Begin and the methods of a Record never wait, and may be called in the node's loop. No goroutine runs
// while all reachable members are up to date.
//
// The wiring calls New before it starts the node.
package operations

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

const (
	// maxRunning is how many operations of its own a member follows.
	maxRunning = 1000
	// maxEnded is how many other records are kept. Up to maxBurst stay for burstTime, so that their callers can fetch the outcome.
	maxEnded  = 200
	maxBurst  = 1000
	burstTime = time.Minute
	// maxRecent is how many of those a live view gets.
	maxRecent = 20

	codeUnknown = "OUTCOME_UNKNOWN"
)

// Config is what a Registry needs.
type Config struct {
	Node    *node.Node
	Events  *events.Log
	Cluster *cluster.Cluster
	// Observe is called when an operation of this member begins or is retried, and when it ends; it may be nil.
	Observe func(*v1.Operation, *v1.DoRequest)
}

// Registry has the records that one member knows.
type Registry struct {
	cfg  Config
	name string // of this member
	// incarnation tells this run of the daemon from all others in the pool. The IDs of its operations begin with it.
	incarnation string

	mu      sync.Mutex
	entries map[string]*entry // by ID
	running []*Record         // of this incarnation, the oldest first
	begun   int
	version uint64        // counts the changes to this incarnation's records
	changed chan struct{} // closed and replaced whenever a record changes
	peers   [model.MaxNode + 1]peer
	sending model.NodeSet // the peers for which a goroutine runs

	// These are the ID and the outcome of the last rollout that has ended.
	rollout        string
	rolloutOutcome *v1.Operation
}

type entry struct {
	op      *v1.Operation // replaced, and never modified
	version uint64        // of the Registry at its last change; 0: it is a copy
	stored  time.Time
	outcome *v1.Operation // of the rollout that a running op has begun, once that has ended
}

// New returns a Registry, and registers it with the node and the cluster.
func New(cfg Config) *Registry {
	const incarnationLength = 6 // 30 bits
	r := &Registry{
		cfg: cfg, name: cfg.Node.SelfName(), incarnation: strings.ToLower(rand.Text()[:incarnationLength]),
		entries: map[string]*entry{}, changed: make(chan struct{}),
		version: 1, // so that each peer has something to confirm, and learns of this incarnation
	}
	cluster.Handle(cfg.Cluster, methodExchange, r.answerExchange)
	cluster.Handle(cfg.Cluster, methodCancel, r.answerCancel)
	cfg.Node.OnNotice(func(n *model.Notice) {
		if n.Kind == model.NoticeJoined || n.Kind == model.NoticeHeard {
			cfg.Node.Soon(r.sendToAll)
		}
	})
	go r.greet()
	return r
}

// Recent returns the running operations and the most recent others, the newest first. heard are the reachable members.
func (r *Registry) Recent(heard model.NodeSet) (recent []*v1.Operation) {
	all := r.all(heard)
	ended := slices.DeleteFunc(slices.Clone(all), isRunning)
	slices.SortStableFunc(ended, lastActiveFirst)
	ended = ended[:min(len(ended), maxRecent)]
	return slices.DeleteFunc(all, func(op *v1.Operation) bool { return !isRunning(op) && !slices.Contains(ended, op) })
}

// EndRollout gives the record of a rollout its outcome unless its owner still follows it.
func (r *Registry) EndRollout(id string, outcome *v1.Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rollout, r.rolloutOutcome = id, outcome
	r.announce()
}

// FailAbandoned ends an operation whose work this member has taken back. It returns false if that has an outcome, or its owner is among
// the members that are heard and still follows it. An owner that was only cut off may yet return with a later revision.
func (r *Registry) FailAbandoned(id string, heard model.NodeSet, text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[id]
	if e == nil { // its owner did not get to send it
		return true
	}
	if !isRunning(e.op) || isRunning(r.view(e, heard)) {
		return false
	}
	op := proto.CloneOf(e.op)
	setProgress(op, &v1.Operation{State: v1.Operation_FAILED, Code: "FAILED", Text: text})
	op.Ended = timestamppb.Now()
	op.Revision++
	r.version++
	r.entries[id] = &entry{op: op, version: r.version, stored: time.Now()}
	r.announce()
	r.cfg.Node.Soon(r.sendToAll)
	return true
}

// Work is an operation that is running, as far as that matters to other operations.
type Work struct {
	ID, Command, VM, Source, Phase string // as in Spec
	Owner                          model.NodeID
	Cancellable                    bool
	// Waiting says that it has a code for what it waits for, as one has that only waits for its effect.
	Waiting bool
}

// Running returns the operations of this member, and those that some others have last said they are running.
func (r *Registry) Running(members model.NodeSet) (running []Work) {
	r.mu.Lock()
	defer r.mu.Unlock()
	add := func(op *v1.Operation, owner model.NodeID, source string) {
		running = append(running, Work{
			ID: op.Id, Command: op.Command, VM: op.Vm, Source: source, Phase: op.Phase,
			Owner: owner, Cancellable: op.Cancellable, Waiting: op.Code != "",
		})
	}
	for _, record := range r.running {
		add(record.op, r.cfg.Node.Self(), record.spec.Source)
	}
	for id := range members.Without(r.cfg.Node.Self()).All() {
		for _, operation := range r.peers[id].running {
			if e := r.entries[operation]; e != nil && isRunning(e.op) {
				add(e.op, id, "")
			}
		}
	}
	return running
}

// all returns the record of every operation, the newest first.
func (r *Registry) all(heard model.NodeSet) (all []*v1.Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.entries {
		if e.op.Code != codeHandedOver {
			all = append(all, r.view(e, heard))
		}
	}
	slices.SortFunc(all, func(a, b *v1.Operation) int {
		return cmp.Or(b.Started.AsTime().Compare(a.Started.AsTime()), len(b.Id)-len(a.Id), cmp.Compare(b.Id, a.Id))
	})
	return all
}

func isRunning(op *v1.Operation) bool { return op.GetState() == v1.Operation_RUNNING }

func lastActiveFirst(a, b *v1.Operation) int {
	return cmp.Or(b.Ended, b.Started).AsTime().Compare(cmp.Or(a.Ended, a.Started).AsTime())
}

// The methods below need the mutex.

// runner returns the member that last said that it runs an operation, or NoNode.
func (r *Registry) runner(e *entry) model.NodeID {
	switch {
	case !isRunning(e.op):
		return model.NoNode
	case e.version != 0:
		return r.cfg.Node.Self()
	}
	for id := range r.peers {
		if slices.Contains(r.peers[id].running, e.op.Id) {
			return model.NodeID(id)
		}
	}
	return model.NoNode
}

// view returns a record as callers see it.
func (r *Registry) view(e *entry, heard model.NodeSet) *v1.Operation {
	runner := r.runner(e)
	if !isRunning(e.op) || runner != model.NoNode && heard.Has(runner) {
		return e.op
	}
	if e.outcome != nil { // its owner may yet return with a later revision
		op := proto.CloneOf(e.op)
		setProgress(op, e.outcome)
		return op
	}
	why := e.op.Owner + " is unreachable"
	if runner == model.NoNode {
		why = "The daemon of " + e.op.Owner + " has stopped following it"
	}
	op := proto.CloneOf(e.op)
	setProgress(op, unknownOutcome(why))
	return op
}

func unknownOutcome(why string) *v1.Operation {
	return &v1.Operation{
		State: v1.Operation_NOT_KNOWN, Code: codeUnknown, Next: "holdfast status",
		Text: fmt.Sprintf("%s, so the outcome is unknown. Check before you repeat it.", why),
	}
}

// settleRollouts notes the first outcome of each rollout in its record, and ends that if nobody follows it any more.
func (r *Registry) settleRollouts() {
	for id, e := range r.entries {
		if !isRunning(e.op) || e.op.Rollout == "" {
			continue
		}
		if e.outcome == nil && e.op.Rollout == r.rollout {
			e.outcome = r.rolloutOutcome
		}
		if e.outcome == nil || r.runner(e) != model.NoNode {
			continue
		}
		op := proto.CloneOf(e.op)
		setProgress(op, e.outcome)
		op.Ended = timestamppb.Now()
		op.Revision++
		r.entries[id] = &entry{op: op, stored: time.Now()}
	}
}

// announce wakes those who wait for a change, and drops the oldest records.
func (r *Registry) announce() {
	r.settleRollouts()
	close(r.changed)
	r.changed = make(chan struct{})

	var ended []*entry
	for _, e := range r.entries {
		if r.runner(e) == model.NoNode {
			ended = append(ended, e)
		}
	}
	if len(ended) <= maxEnded {
		return
	}
	slices.SortFunc(ended, func(a, b *entry) int { return lastActiveFirst(a.op, b.op) })
	for i := maxEnded; i < len(ended); i++ {
		if i >= maxBurst || time.Since(ended[i].stored) > burstTime {
			delete(r.entries, ended[i].op.Id)
		}
	}
}
