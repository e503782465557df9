package daemon

import (
	"maps"

	"holdfast/engine/model"
	"holdfast/xen/link"
)

// leavers are members that have left the pool and still vote. Their own documents went when they left, and a daemon that starts could not hear them.
// So whoever still knows them writes them into a document of the pool.
type leavers map[model.NodeID]link.Member

var leaversKey = model.DocumentKey{Number: documentLeavers}

// leavers returns those that the pool's log has.
func (d *Daemon) leavers() (written leavers) {
	d.read(leaversKey, &written)
	return written
}

// leftVoters returns who has left and still votes.
func (d *Daemon) leftVoters() model.NodeSet {
	return d.node.Voters() &^ d.node.Pool().Members().All()
}

// noteLeavers returns the order that brings the document up to date, or a zero one. A key stays there only while its member votes.
func (d *Daemon) noteLeavers() model.Order {
	written, now := d.leavers(), leavers{}
	for rest := d.leftVoters(); !rest.Empty(); rest = rest.Without(rest.First()) {
		m, known := written[rest.First()]
		if !known {
			m, known = d.net.Known(rest.First())
		}
		if known {
			now[rest.First()] = m
		}
	}
	if maps.Equal(now, written) {
		return model.Order{}
	}
	return d.write(leaversKey, now)
}
