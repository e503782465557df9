package engine

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/vm"
)

// asker is who waits for the answer to an order, and what the order is about. Each order gets one final answer: done or denied.
type asker struct {
	id   uint64 // the giver's own number of the order; 0: nobody waits
	vm   model.VMID
	node model.NodeID
	via  passedOn // who passed the order on to this member, and gives the answer to people; zero: this member was asked itself
}

// obstacle is why an order is not carried out, or not yet. The zero obstacle is none.
type obstacle = vm.Obstacle

// The obstacles that are no matter of the log.
var (
	noMajority = obstacle{Code: model.CodeNoMajority, Why: "the pool has no quorum; restore the connection to another member, and try again"}
	noMember   = obstacle{Code: model.CodeNoMember, Why: "this member does not belong to the pool; run the command on one that does"}
	replaced   = obstacle{Code: model.CodeReplaced, Why: "a later operation has replaced it"}
	inTurn     = obstacle{Code: model.CodeBusy, Why: "an earlier operation on the VM is pending; try again"}
	notAlone   = obstacle{Code: model.CodeNotProtected, Why: "the VM does not run on a copy of its own that is in sync; wait until it does"}
	stillHeard = obstacle{Code: model.CodeRunning, Why: "the member that is declared dead still responds; power it off, and try again"}
	noAnswer   = obstacle{Code: model.CodeNoAnswer, Why: "the host that must carry it out does not answer"}
)

// done says that an order is carried out, or that what it asks for is so.
func (n *Node) done(a *asker) {
	switch {
	case a.via.by != model.NoNode:
		n.reply(&a.via, obstacle{})
	case a.id != 0:
		n.out.Notify(model.NoticeDone, a.vm, a.node).Order = a.id
	}
}

// deny says that an order is not carried out, and will not be.
func (n *Node) deny(a *asker, in obstacle) {
	if a.via.by != model.NoNode {
		n.reply(&a.via, in)
		return
	}
	notice := n.out.Notify(model.NoticeRefused, a.vm, a.node)
	notice.Order, notice.Code, notice.Detail = a.id, in.Code, in.Why
}

// sayWaits says that an order may still be carried out although its time is over.
func (n *Node) sayWaits(a *asker) {
	if a.via.by != model.NoNode {
		return // who passed it on says it
	}
	notice := n.out.Notify(model.NoticeWaits, a.vm, a.node)
	notice.Order, notice.Code = a.id, model.CodeNoMajority
	notice.Detail = "it was proposed before quorum was lost, and may still be carried out; the outcome is reported when quorum returns"
}

// refuse tells people why something about the VM (0: none in particular) or the member is not done that nobody ordered just now.
func (n *Node) refuse(vm model.VMID, node model.NodeID, why string) {
	n.out.Notify(model.NoticeRefused, vm, node).Detail = why
}

// isAny reports whether err wraps one of the targets.
func isAny(err error, targets ...error) bool {
	for _, target := range targets {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}
