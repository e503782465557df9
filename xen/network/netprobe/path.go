package netprobe

// These are counts of rounds.
const (
	// overdueAfter starts an inquiry. One round without a probe is normal, because the hosts' rounds drift.
	overdueAfter = 2
	// lostAfter includes one probe that may be on its way. By default it takes 2.5 s, so that TCP's fourth retransmission, after 3 s,
	// finds the guest again. The fifth comes after more than 6 s.
	lostAfter       = 5
	goodAfter       = 3
	unreliableAfter = 20
)

// path is what this host knows of one other host on one network.
type path struct {
	since   uint64 // this host's round when it learned of the path
	partner bool   // they share a VM there; otherwise the other host is only a referee
	theirs  NetworkView
	verdict Verdict
	proven  bool // see Evidence
	trouble bool // as of the last round
	vary    bool // see NetworkView
	// unreached counts the rounds since each of this host's BondMembers received a probe from the partner's usual address.
	unreached   map[MAC]int
	bondReached bool // some member has received one; from then on, only rounds that arrive are counted
	receiver
}

// probesNeeded returns how many probes in a row make the reception good. Several keep a verdict from flapping, but the first verdict
// has none to overturn, and redundancy waits for it.
func (p *path) probesNeeded() int {
	if p.verdict == Unknown {
		return 1
	}
	return goodAfter
}

// judged reports whether there is a verdict. That the network works may be only a memory from before either daemon restarted, so it
// counts once a probe has arrived since.
func (p *path) judged() bool { return p.verdict.isFault() || p.verdict == Works && p.newest != 0 }

// receiver follows the probes of one incarnation of the other host's daemon.
type receiver struct {
	reception Reception
	address   MAC // of the newest probe
	streak    int // probes without a gap between them

	// These are rounds of the other host.
	newest   uint64
	lastGood uint64
	excused  uint64 // this host could not have received the probes up to this one

	// These are counts of this host's rounds.
	missed  int // since the newest probe
	waiting int // since the reception was good

	overrun bool // since the last view

	// memberMissed counts the rounds that have arrived since the last probe through a BondMember.
	memberMissed map[MAC]int
}

// accept takes an authentic probe.
func (r *receiver) accept(p probe, needed int) {
	if p.round <= max(r.newest, r.excused-min(r.excused, overdueAfter)) {
		return // a duplicate or a replay
	}
	if p.round > r.newest+overdueAfter {
		r.streak = 0
	}
	r.newest, r.address, r.missed = p.round, p.source, 0
	r.streak++
	if r.streak >= needed {
		r.reception, r.lastGood, r.waiting, r.overrun = Good, p.round, 0, false
	} else if r.reception == Lost {
		r.reception = Pending
	}
}

// account takes the other host's word that it has sent a probe in each of the rounds after since, up to sent.
func (r *receiver) account(since, sent uint64) {
	r.excused = max(r.excused, since)
	if r.overrun {
		r.excused, r.overrun = sent, false
	}
	switch {
	case sent >= max(r.newest, r.excused)+lostAfter:
		r.reception = Lost
	case r.waiting >= unreliableAfter && sent >= max(r.lastGood, since)+unreliableAfter:
		r.reception = Unreliable
	}
}

func (r *receiver) hears() bool { return r.newest != 0 && r.missed < overdueAfter }
