package netprobe

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// These are counts of rounds.
const (
	// broadcastRounds is how long probes are also broadcast after any trouble. Otherwise they are unicast, which spares the guests.
	// A guest can divert unicast frames by using their address, but not broadcasts.
	broadcastRounds = 2 * slowRounds
	// forgetAfter is how long a verdict outlives the partner's last view, which is enough for its daemon to restart.
	forgetAfter = 5 * slowRounds
)

// Pool is what a Prober needs to know of the pool.
type Pool struct {
	Period    time.Duration // of a round
	VMs       map[model.VMID]VM
	Heard     model.NodeSet // the other hosts that this one hears
	Referees  model.NodeSet // the members to ask over the management network
	Exempt    []string      // bridges, or NetworkIDs
	NoCarrier bool          // see Evidence
}

// VM is one that has a copy on this host.
type VM struct {
	Partner model.NodeID
	// Redirectable says that it runs here, at a level at which its traffic can go through the partner.
	Redirectable bool
}

// Plan is what the caller of Round has to do.
type Plan struct {
	// Compare are the hosts with which to exchange views: see View and Compare.
	Compare model.NodeSet
	// Ping are the members to reach over the management network: see Pinged.
	Ping model.NodeSet
}

// Prober probes the networks of one host. It is not safe for concurrent use.
type Prober struct {
	self model.NodeID
	key  Key
	wire Wire

	pool     Pool
	round    uint64
	networks []*network
	peers    [model.MaxNode + 1]peer
}

type peer struct {
	key        Key
	round      uint64 // of its newest view
	period     time.Duration
	unanswered int // rounds with trouble since that view
	// news counts what the peer should be told, and told is how much of it has arrived.
	news, told uint64
	// rewired is the news after which only an exchange of views shows which networks the two have to probe.
	rewired uint64
}

func (p *peer) noteRewired() {
	p.news++
	p.rewired = p.news
}

type network struct {
	Network
	partners   model.NodeSet
	paths      [model.MaxNode + 1]*path
	neighbours []Neighbour // the newest last
	sources    []MAC       // from which neighbours were asked
	inquiry    inquiry

	trouble        bool // see NetworkView.Trouble
	broadcastUntil uint64

	spotAsked, spotAnswered bool // see BeginSpotCheck
}

func (n *network) eachPath(yield func(model.NodeID, *path) bool) {
	for id, path := range &n.paths {
		if path != nil && !yield(model.NodeID(id), path) {
			return
		}
	}
}

// New returns a Prober. The key must be random, and new.
func New(self model.NodeID, key Key, wire Wire) *Prober {
	return &Prober{self: self, key: key, wire: wire}
}

// Follow takes a change of the pool or of the wire's networks into account before the next round does.
func (p *Prober) Follow(pool Pool) {
	p.pool = pool
	p.followNetworks()
}

// Round receives and sends probes. It is to be called once in each period.
func (p *Prober) Round(pool Pool) (plan Plan) {
	p.Follow(pool)
	p.round++
	for _, n := range p.networks {
		for id, path := range n.eachPath {
			path.missed++
			path.waiting++
			if path.partner && path.followBond(n.Members) {
				p.peers[id].news++
			}
		}
	}
	p.receive()
	var troubled model.NodeSet
	for _, n := range p.networks {
		with := p.findTrouble(n)
		troubled |= with
		p.send(n)
		if with&pool.Heard == 0 {
			n.inquiry = inquiry{}
			continue
		}
		n.inquiry.age++
		if n.inquiry.due() {
			p.inquire(n, &plan)
		}
	}
	for id := range troubled.All() {
		p.peers[id].unanswered++
		if p.peers[id].unanswered > forgetAfter {
			p.forget(id)
			p.peers[id].noteRewired()
		}
	}
	for id := range pool.Heard.All() {
		if p.peers[id].told < p.peers[id].news {
			plan.Compare = plan.Compare.With(id)
		}
	}
	return plan
}

func (p *Prober) find(id NetworkID) *network {
	if i := slices.IndexFunc(p.networks, func(n *network) bool { return n.ID == id }); i >= 0 {
		return p.networks[i]
	}
	return nil
}

// followNetworks takes over the wire's networks, and has the partners told of changes.
func (p *Prober) followNetworks() {
	var current []*network
	var tell model.NodeSet
	for _, now := range p.wire.Networks() {
		if slices.Contains(p.pool.Exempt, now.ID.Bridge) || slices.Contains(p.pool.Exempt, now.ID.String()) {
			continue
		}
		var partners model.NodeSet
		for _, nic := range now.NICs {
			partners = partners.With(p.pool.VMs[nic.VM].Partner)
		}
		n := p.find(now.ID)
		if n == nil || (n.Err == nil) != (now.Err == nil) {
			n = &network{}
		}
		rewired := now.Uplinked != n.Uplinked || !slices.Equal(now.Members, n.Members)
		if partners != n.partners || rewired || !slices.Equal(now.NICs, n.NICs) {
			tell |= partners | n.partners
		}
		for former := range (n.partners &^ partners).All() {
			n.paths[former] = nil
		}
		n.Network, n.partners = now, partners
		current = append(current, n)
	}
	for _, old := range p.networks {
		if !slices.Contains(current, old) {
			tell |= old.partners
		}
	}
	p.networks = current
	for id := range tell.All() {
		p.peers[id].noteRewired()
	}
}

func (p *Prober) receive() {
	overrun := p.wire.Receive(func(a Arrival) {
		if n := p.find(a.Network); n != nil {
			p.accept(n, a.Frame, a.Through)
		}
	})
	for _, n := range p.networks {
		if slices.Contains(overrun, n.ID) {
			for _, path := range n.eachPath {
				path.overrun = true
			}
		}
	}
}

func (p *Prober) accept(n *network, frame []byte, through MAC) {
	if from, answer, valid := decodeARP(frame); valid {
		if answer && addressedTo(frame, n.sources) {
			n.inquiry.answer(from.referee())
			n.spotAnswered = true
		}
		n.learn(from)
		return
	}
	probe, valid := decodeProbe(frame)
	if !valid || probe.sender > model.MaxNode {
		return
	}
	path, peer := n.paths[probe.sender], &p.peers[probe.sender]
	if path == nil || !authentic(frame, peer.key, path.theirs.ID) {
		return
	}
	if path.partner && path.countMembers(n.Members, probe, through, MAC(frame[sourceAt:]) != probe.source) {
		peer.news++
	}
	before := path.reception
	path.accept(probe, path.probesNeeded())
	if path.partner && path.reception == Good && before != Good {
		peer.news++
	}
}

// findTrouble returns the partners with which probes do not pass as they should.
func (p *Prober) findTrouble(n *network) (with model.NodeSet) {
	for id, path := range n.eachPath {
		slowness := max(1, int((p.peers[id].period+p.pool.Period-1)/p.pool.Period)) // each machine has its own timeout multiplier
		overdue := path.missed >= overdueAfter*slowness
		if overdue && path.reception == Good {
			path.reception, path.streak = Pending, 0
		}
		unheard := path.theirs.Trouble && path.theirs.Evidence.Reception != Good
		recovering := path.trouble && path.reception != Good
		trouble := path.partner && (overdue || unheard || recovering || path.verdict.isFault())
		if trouble && !path.trouble {
			n.inquiry.urgentAt = n.inquiry.age
		}
		if path.trouble = trouble; trouble {
			with = with.With(id)
		}
	}
	if n.trouble = with != 0; n.trouble {
		n.broadcastUntil = p.round + broadcastRounds
	}
	return with
}

func (p *Prober) send(n *network) {
	sendTo := func(to MAC) {
		p.wire.Send(n.ID, func(source MAC) []byte { return probe{source, p.self, p.round}.encode(to, p.key, n.ID) })
	}
	broadcast := p.round <= n.broadcastUntil
	for _, path := range n.eachPath {
		if !path.partner {
			continue
		}
		for _, m := range path.theirs.Members {
			sendTo(m.Address)
		}
		if path.theirs.Vary && len(path.theirs.Members) > 0 {
			p.sendVaried(n, path.theirs.Members[0].Address)
		}
		switch {
		case path.newest == 0:
			broadcast = true
		case len(path.theirs.Members) == 0:
			sendTo(path.address)
		}
	}
	if broadcast {
		sendTo(Broadcast)
	}
}

// Pinged says that a member has answered over the management network.
func (p *Prober) Pinged(id model.NodeID) {
	for _, n := range p.networks {
		n.inquiry.answer(Referee{Member: id, Management: true})
		n.spotAnswered = n.spotAnswered || n.SharesManagement
	}
}
