package engine

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// makeExclusive has the log refuse a command if a name or device that it acquires belongs to another VM by then.
//
// A member of an earlier release would apply the command without that check. While the pool may have one, the command keeps its
// earlier format, and only this member checks it. That still covers its own commands, because it proposes one at a time.
func (n *Node) makeExclusive(cmd *pool.Command) obstacle {
	if len(n.pool.Acquired(cmd)) == 0 {
		return obstacle{}
	}
	if !n.allCheckResources() {
		return vm.Because(n.pool.CheckResources(cmd))
	}
	cmd.Exclusive = true
	return obstacle{}
}

// allCheckResources reports whether every member can apply an exclusive command.
func (n *Node) allCheckResources() bool {
	for _, id := range n.others {
		p := &n.peers[id]
		protocol := p.protocol
		if p.beat == 0 { // none of its heartbeats has arrived since this member started
			protocol = n.cfg.Schema.Protocol(n.pool, id)
		}
		if protocol < model.Protocol10 {
			return false
		}
	}
	return n.cfg.Protocol >= model.Protocol10
}
