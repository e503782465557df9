package node

import (
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// Engine returns the engine, for queries. Events go through Step.
func (n *Node) Engine() *engine.Node {
	n.owner.assertInLoop()
	return n.engine
}

// The queries below are those of engine.Node and pool.State. The engine is not embedded, so that none of them escapes the assertion.

func (n *Node) Members() pool.Members                         { return n.Pool().Members() }
func (n *Node) VMs() []pool.Config                            { return n.Pool().VMs() }
func (n *Node) Document(key model.DocumentKey) model.Document { return n.Pool().Document(key) }

func (n *Node) CanVote() bool { return n.Engine().CanVote() }
func (n *Node) Compared(vm model.VMID) (done, here, there int, ok bool) {
	return n.Engine().Compared(vm)
}
func (n *Node) Decides() bool                                { return n.Engine().Decides() }
func (n *Node) DecidesWithout(lost model.NodeID) bool        { return n.Engine().DecidesWithout(lost) }
func (n *Node) Diverged(id model.VMID) model.NodeSet         { return n.Engine().Diverged(id) }
func (n *Node) Follows(vm model.VMID) uint64                 { return n.Engine().Follows(vm) }
func (n *Node) HasDiverged(id model.VMID) bool               { return n.Engine().HasDiverged(id) }
func (n *Node) Judge(o *model.Command) (model.Code, string)  { return n.Engine().Judge(o) }
func (n *Node) Leader() model.NodeID                         { return n.Engine().Leader() }
func (n *Node) Moot(o *model.Command) bool                   { return n.Engine().Moot(o) }
func (n *Node) CopyUnusable(id model.VMID) bool              { return n.Engine().CopyUnusable(id) }
func (n *Node) Moving(vm model.VMID) model.Move              { return n.Engine().Moving(vm) }
func (n *Node) Oldest(vm model.VMID) uint64                  { return n.Engine().Oldest(vm) }
func (n *Node) OnlyCopyStale(id model.VMID) bool             { return n.Engine().OnlyCopyStale(id) }
func (n *Node) Others() []engine.PeerStatus                  { return n.Engine().Others() }
func (n *Node) Pairing(id model.VMID) (blocked, unable bool) { return n.Engine().Pairing(id) }
func (n *Node) Pool() *pool.State                            { return n.Engine().Pool() }
func (n *Node) Position(id model.NodeID) model.Position      { return n.Engine().Position(id) }
func (n *Node) RecoveryCurrent(id model.VMID) bool           { return n.Engine().RecoveryCurrent(id) }
func (n *Node) Resync(vm model.VMID) (total, left int)       { return n.Engine().Resync(vm) }
func (n *Node) Resyncs(id model.VMID) bool                   { return n.Engine().Resyncs(id) }
func (n *Node) Rewound(vm model.VMID) (uint64, model.Gen)    { return n.Engine().Rewound(vm) }
func (n *Node) Runs(vm model.VMID) bool                      { return n.Engine().Runs(vm) }
func (n *Node) Silence(id model.NodeID) time.Duration        { return n.Engine().Silence(id) }
func (n *Node) Stalled() time.Duration                       { return n.Engine().Stalled() }
func (n *Node) Timeout(id model.NodeID) time.Duration        { return n.Engine().Timeout(id) }
func (n *Node) Unbootable(id model.VMID) bool                { return n.Engine().Unbootable(id) }
func (n *Node) Voters() model.NodeSet                        { return n.Engine().Voters() }
func (n *Node) RecoveryCopy(id model.VMID) (point model.Epoch, age time.Duration, ok bool) {
	return n.Engine().RecoveryCopy(id)
}
func (n *Node) RecoveryPoint(id model.VMID) (p engine.RecoveryPoint, ok bool) {
	return n.Engine().RecoveryPoint(id)
}
func (n *Node) StreamWay(to model.NodeID, messages model.Link) model.Link {
	return n.Engine().StreamWay(to, messages)
}

// StateFolder returns Config.State.
func (n *Node) StateFolder() string { return n.cfg.State }
