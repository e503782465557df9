package engine

import "holdfast/engine/model"

// updateLinks finds which links of a peer work in both directions, and whether it is suspected.
func (n *Node) updateLinks(p *peer) {
	alive := false
	for l := range p.links {
		if p.present&(1<<l) == 0 {
			continue
		}
		w := &p.links[l]
		up := w.echoed && n.now < w.heardAt.Add(n.patience(p, l))
		alive = alive || up
		if up == w.up {
			continue
		}
		w.up = up
		kind := model.NoticeLinkDown
		if up {
			kind = model.NoticeLinkUp
		}
		n.out.Notify(kind, 0, p.id).Link = model.Link(l)
	}
	if p.leaving {
		if !alive && !p.silent {
			p.silent = true
			n.log.Suspect(n.now, p.id)
			n.logBusy = true
		}
		alive = false // for VMs there is no use in waiting until it is silent
	}
	if alive != p.suspected {
		return
	}
	p.suspected, p.since = !alive, n.now
	if alive {
		n.out.Notify(model.NoticeHeard, 0, p.id)
		p.loss.owed = p.loss.owed && n.log.Leading() && !p.loss.doubt
		n.heardAgain(p.id)
		n.log.Heard(n.now, p.id)
	} else {
		n.out.Notify(model.NoticeSuspected, 0, p.id)
		if !p.leaving { // it did not fail
			n.hostLost(p)
		}
		n.log.Suspect(n.now, p.id)
		n.logBusy = true
	}
	n.touchAll()
}

// detect looks for links that have fallen silent. It tells of a silent member at once, because the second homes of its VMs wait for that word.
func (n *Node) detect() {
	next, heard := n.now.Add(n.suspectAfter()), n.hears()
	for _, id := range n.others {
		p := &n.peers[id]
		n.updateLinks(p)
		for l := range p.links {
			if at := p.links[l].heardAt.Add(n.patience(p, l)); p.present&(1<<l) != 0 && at > n.now {
				next = min(next, at)
			}
		}
	}
	if n.hears() != heard {
		n.heartbeatAt = n.now
	}
	n.detectAt = min(next, n.watchLeader())
}

// watchLeader gives up the log's leader after three quarters of the silence that makes it suspected, and returns when to look again. An election
// for nothing harms no VM, and this one is over when a failover needs the log.
func (n *Node) watchLeader() model.Time {
	lead := n.log.Leader()
	if lead == model.NoNode || lead == n.cfg.ID || n.peers[lead].suspected {
		return model.Never
	}
	p, overdue := &n.peers[lead], model.Time(0)
	for l := range p.links {
		if p.links[l].up {
			overdue = max(overdue, p.links[l].heardAt.Add(n.patience(p, l)*3/4))
		}
	}
	if n.now < overdue {
		return overdue
	}
	if overdue > 0 { // else it is a member of which this one has yet to learn
		n.log.Overdue(n.now, lead)
		p.loss.led, n.logBusy = true, true
	}
	return model.Never
}
