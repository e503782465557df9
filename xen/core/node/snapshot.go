package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// Observed is a Node for those who only report on the pool. It has no way to the engine, nor to change the pool.
type Observed interface {
	Self() model.NodeID
	Context() context.Context
	Log() *slog.Logger
	Uptime() time.Duration
	Sleep(time.Duration) bool
	Tick(period time.Duration) bool

	Snapshot() (*Snapshot, error)
	Inspect(func(*Snapshot)) error
	OnApplied(func(*Snapshot))
	OnNotice(func(*model.Notice))
}

// Snapshot is a copy of what a node knew at one moment. Any goroutine may read it, for as long as it likes.
type Snapshot struct {
	reader

	members   pool.Members
	applied   uint64
	vms       []pool.Config
	documents []model.Document
	others    []engine.PeerStatus
	voters    model.NodeSet
	overdue   model.NodeSet
	leader    model.NodeID
	decides   bool
}

func (n *Node) snapshot() *Snapshot { return n.SnapshotOf(n.Pool()) }

// SnapshotOf returns a snapshot as if the pool had the state p.
func (n *Node) SnapshotOf(p *pool.State) *Snapshot {
	s := &Snapshot{
		reader: n.reader, members: p.Members(), applied: p.Applied(), vms: slices.Clone(p.VMs()), documents: slices.Clone(p.Documents()),
		others: n.Others(), voters: n.Voters(), leader: n.Leader(), decides: n.Decides(),
	}
	s.source = s
	for _, o := range s.others {
		if n.Overdue(o.ID) {
			s.overdue = s.overdue.With(o.ID)
		}
	}
	return s
}

// Snapshot waits for the loop to take one. Its error is ErrStopping.
func (n *Node) Snapshot() (s *Snapshot, err error) {
	err = n.Inspect(func(taken *Snapshot) { s = taken })
	return s, err
}

// Inspect is like Snapshot, but calls f in the loop, where it can ask other parts of the daemon about the same moment.
func (n *Node) Inspect(f func(*Snapshot)) error { return n.Do(func() { f(n.snapshot()) }) }

// OnApplied has f called in the loop whenever the pool's log has advanced.
func (n *Node) OnApplied(f func(*Snapshot)) {
	var applied uint64
	n.AfterEffects(func() {
		if now := n.Pool().Applied(); now != applied {
			applied = now
			f(n.snapshot())
		}
	})
}

// The methods below are those of Node and pool.State.

func (s *Snapshot) Self() model.NodeID           { return s.self }
func (s *Snapshot) Members() pool.Members        { return s.members }
func (s *Snapshot) Applied() uint64              { return s.applied }
func (s *Snapshot) VMs() []pool.Config           { return s.vms }
func (s *Snapshot) Documents() []model.Document  { return s.documents }
func (s *Snapshot) Others() []engine.PeerStatus  { return s.others }
func (s *Snapshot) Voters() model.NodeSet        { return s.voters }
func (s *Snapshot) Overdue(id model.NodeID) bool { return s.overdue.Has(id) }
func (s *Snapshot) Leader() model.NodeID         { return s.leader }
func (s *Snapshot) Decides() bool                { return s.decides }

func (s *Snapshot) Document(key model.DocumentKey) model.Document {
	i, found := slices.BinarySearchFunc(s.documents, key, func(d model.Document, key model.DocumentKey) int {
		return cmp.Or(cmp.Compare(d.Node, key.Node), cmp.Compare(d.VM, key.VM), cmp.Compare(d.Number, key.Number))
	})
	if !found {
		return model.Document{DocumentKey: key}
	}
	return s.documents[i]
}
