package engine

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// After a decision about a VM, each home holds back that VM's effects until its own record is durable (see reliance). Requests then
// reach no copy, or their answers do not leave, and that says nothing about the copies. A heartbeat never waits, so it tells the
// other home which VMs do.
//
// A system disk that completes nothing for the timeout of a disk hangs. That is excused no longer, or the guest would wait with it.

// logProgress is when this member's system disk was last seen to keep up.
type logProgress struct {
	durable uint64 // the number of its newest durable record
	at      model.Time
}

// waitsForLog reports whether the effects of a mirrored VM wait for this member's system disk, which does not hang.
func (n *Node) waitsForLog(t *vmEntry) bool {
	_, durable := n.log.Records()
	if n.dependency.newest <= durable || t.Config().Shared {
		return false
	}
	hangs := n.now > n.logProgress.at.Add(n.cfg.Mirror.IOTimeout)
	return !hangs && n.DependsOn(t.ID()) > durable
}

// noteLogProgress runs once in each heartbeat interval.
func (n *Node) noteLogProgress() {
	if _, durable := n.log.Records(); durable != n.logProgress.durable || n.dependency.newest <= durable {
		n.logProgress = logProgress{durable, n.now}
	}
}

// encodeLogWaits returns the Data of a heartbeat to a peer.
func (n *Node) encodeLogWaits(to model.NodeID) (data []byte) {
	if _, durable := n.log.Records(); n.dependency.newest <= durable {
		return nil
	}
	for _, t := range n.vms {
		if t.Config().Homes.Has(to) && n.waitsForLog(t) {
			data = appendNumbers(data, uint64(t.ID()))
		}
	}
	return data
}

// decodeLogWaits returns the VMs in the Data of a heartbeat, as far as that can be read.
func decodeLogWaits(data []byte) (vms []model.VMID) {
	for len(data) > 0 {
		id, length := protowire.ConsumeVarint(data)
		if length < 0 {
			break
		}
		vms = append(vms, model.VMID(id))
		data = data[length:]
	}
	return vms
}

// discountLogWaits runs once in each heartbeat interval. It takes that interval off the timeouts of the VMs that wait for the log of
// either home. The result is off by up to one interval for each wait, and needs no timer.
func (n *Node) discountLogWaits() {
	for _, t := range n.vms {
		partner := &n.peers[t.Config().Partner(n.cfg.ID)]
		partnerWaits := !partner.suspected && slices.Contains(partner.logWaits, t.ID())
		if partnerWaits || n.waitsForLog(t) {
			t.ExtendTimeouts(n.beatEvery())
		}
	}
}
