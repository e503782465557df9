package history

import (
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// Node has the queries of node.Node that a Recorder needs. It looks too often to take a snapshot each time, but like a node.Observed
// this has no way to change the pool.
type Node interface {
	node.Observed
	node.Documents
	Do(func()) error
	Soon(func())

	Pool() *pool.State
	Members() pool.Members
	Voters() model.NodeSet
	Leader() model.NodeID
	Decides() bool
	SelfName() string
	MemberName(model.NodeID) string
	FindMember(string) model.NodeID
	VMName(model.VMID) string

	Others() []engine.PeerStatus
	Reach() (heard, reached model.NodeSet)
	Overdue(model.NodeID) bool
	Silence(model.NodeID) time.Duration
	Timeout(model.NodeID) time.Duration

	Runs(model.VMID) bool
	Moving(model.VMID) model.Move
	Pairing(model.VMID) (blocked, unable bool)
	HasDiverged(model.VMID) bool
	OnlyCopyStale(model.VMID) bool
	CopyUnusable(model.VMID) bool
	IsProbe(model.VMID) bool
	Rewound(model.VMID) (origin uint64, in model.Gen)
}
