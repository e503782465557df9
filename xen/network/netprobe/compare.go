package netprobe

import (
	"slices"

	"holdfast/engine/model"
)

// View returns what to tell another host. delivered is to be called when that host has answered it.
func (p *Prober) View(to model.NodeID) (view *View, delivered func()) {
	view = &View{Key: p.key, Round: p.round, Period: p.pool.Period}
	for _, n := range p.networks {
		if n.Err != nil {
			continue
		}
		v := NetworkView{
			ID: n.ID, NICs: n.NICs, Since: p.round, Trouble: n.trouble, Neighbours: slices.Clone(n.neighbours), Evidence: p.evidence(n, to),
			Members: n.Members,
		}
		if path := n.paths[to]; path != nil {
			v.Hears = path.hears()
			if path.partner {
				v.Since, v.Verdict = path.since, path.verdict
				v.Unheard, v.Vary = path.silent(path.theirs.Members), path.vary
			}
		}
		view.Networks = append(view.Networks, v)
	}
	peer := &p.peers[to]
	news := peer.news
	return view, func() { peer.told = max(peer.told, news) }
}

func (p *Prober) evidence(n *network, partner model.NodeID) Evidence {
	e := Evidence{NoUplink: !n.Uplinked, NoCarrier: p.pool.NoCarrier, Opinions: n.inquiry.opinions(p.pool.Period)}
	e.Opinions = slices.DeleteFunc(e.Opinions, func(o Opinion) bool { return o.Referee == Referee{Member: partner} })
	if path := n.paths[partner]; path != nil {
		e.Reception, e.Proven = path.reception, path.proven
	}
	return e
}

// Compare takes another host's view, and judges the networks that both have. A host that sends no probes has an empty view.
func (p *Prober) Compare(from model.NodeID, view *View) {
	peer := &p.peers[from]
	restarted := view.Key != peer.key
	if !restarted && view.Round < peer.round {
		return // it was overtaken
	}
	p.receive() // what has arrived by now is not lost
	peer.key, peer.round, peer.period, peer.unanswered = view.Key, view.Round, view.Period, 0
	for _, n := range p.networks {
		theirs, partner := p.counterpart(n, from, view)
		if theirs == nil {
			n.paths[from] = nil
			continue
		}
		fresh := receiver{excused: view.Round, lastGood: view.Round}
		if old := n.paths[from]; old == nil || old.partner != partner {
			// If this daemon has restarted, the partner remembers the verdict.
			n.paths[from] = &path{since: p.round, partner: partner, verdict: theirs.Verdict.mirrored(), receiver: fresh}
		} else if restarted || old.theirs.ID != theirs.ID {
			old.receiver = fresh
		}
		n.paths[from].theirs = *theirs
		p.comparePath(n, from, view.Round)
	}
}

// counterpart returns the other host's view of a network, or nil if there is nothing to probe between the two.
func (p *Prober) counterpart(n *network, from model.NodeID, view *View) (theirs *NetworkView, partner bool) {
	shared := func(nic NIC) bool { return p.pool.VMs[nic.VM].Partner == from && slices.Contains(n.NICs, nic) }
	for i := range view.Networks {
		v := &view.Networks[i]
		onlyGuests := !n.Uplinked && v.Evidence.NoUplink
		switch {
		case onlyGuests || n.Err != nil:
		case slices.ContainsFunc(v.NICs, shared):
			return v, true
		case v.ID == n.ID:
			theirs = v
		}
	}
	return theirs, false
}

func (p *Prober) comparePath(n *network, from model.NodeID, sent uint64) {
	path := n.paths[from]
	theirs := &path.theirs
	if theirs.Trouble {
		n.broadcastUntil = p.round + broadcastRounds
	}
	if theirs.Hears && path.hears() {
		n.inquiry.answer(Referee{Member: from})
	}
	if !path.partner {
		return
	}
	for _, o := range theirs.Evidence.Opinions {
		if o.Reach != Silent {
			n.inquiry.noteAlive(o.Referee)
		}
	}
	path.account(theirs.Since, sent)
	path.verdict = judge(path.verdict, p.evidence(n, from), theirs.Evidence)
	path.proven = path.proven || theirs.Evidence.Proven || path.verdict == Works
}

func (p *Prober) forget(id model.NodeID) {
	for _, n := range p.networks {
		n.paths[id] = nil
	}
}
