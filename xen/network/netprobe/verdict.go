package netprobe

import "slices"

// Verdict is what a host concludes about a network that it shares with one partner.
type Verdict uint8

// The verdicts.
const (
	Unknown       Verdict = iota // probing has only begun
	Works                        // probes pass both ways
	Undecided                    // they do not, and nobody can tell whose fault that is
	CutOff                       // it is this host's
	PartnerCutOff                // it is the partner's
)

func (v Verdict) isFault() bool { return v >= Undecided }

// mirrored returns the same verdict as the partner would put it.
func (v Verdict) mirrored() Verdict {
	switch v {
	case CutOff:
		return PartnerCutOff
	case PartnerCutOff:
		return CutOff
	}
	return v
}

// judge returns the verdict that follows an earlier one. Partners with the same evidence agree.
func judge(previous Verdict, own, partner Evidence) Verdict {
	either := func(r Reception) bool { return own.Reception == r || partner.Reception == r }
	switch {
	case own.Reception == Good && partner.Reception == Good:
		return Works
	case either(Lost):
		return blame(previous, own, partner)
	case either(Unreliable) && !previous.isFault():
		return Undecided
	}
	return previous
}

func blame(previous Verdict, own, partner Evidence) Verdict {
	ownFault, partnersFault := isCutOff(own, partner), isCutOff(partner, own)
	switch {
	case ownFault && !partnersFault:
		return CutOff
	case partnersFault && !ownFault:
		return PartnerCutOff
	case previous == CutOff && staysCutOff(own, partner), previous == PartnerCutOff && staysCutOff(partner, own):
		return previous
	}
	return Undecided
}

// isCutOff reports whether the evidence puts the loss of probes down to a host.
//
// A referee that has only just returned to the other host does not count. Both hosts had lost it then, as under a switch that restarts,
// and this host's port may merely be the slower one.
func isCutOff(host, other Evidence) bool {
	switch {
	case host.reaches(onNetwork):
		return false
	case host.NoUplink && !other.NoUplink, host.NoCarrier && !other.NoCarrier:
		return true
	case other.aloneReaches(host, onNetwork, Steady):
		return true
	}
	return !host.reaches(onManagement) && other.aloneReaches(host, onManagement, Steady)
}

// staysCutOff reports whether nothing speaks for a host that was cut off. A referee that goes away is no sign of a repair, and
// neither is a carrier: the spanning tree may block the port for a while longer.
func staysCutOff(host, other Evidence) bool {
	probesWouldPass := host.Proven || other.Proven
	return probesWouldPass && !host.reaches(onNetwork) && !host.aloneReaches(other, onManagement, Returned)
}

func onNetwork(r Referee) bool    { return !r.Management }
func onManagement(r Referee) bool { return r.Management }

func (e Evidence) reaches(kind func(Referee) bool) bool {
	return slices.ContainsFunc(e.Opinions, func(o Opinion) bool { return kind(o.Referee) && o.Reach != Silent })
}

// aloneReaches reports whether a host reaches a referee that the other one has asked in vain.
func (e Evidence) aloneReaches(other Evidence, kind func(Referee) bool, atLeast Reach) bool {
	return slices.ContainsFunc(e.Opinions, func(o Opinion) bool {
		return kind(o.Referee) && o.Reach >= atLeast && slices.Contains(other.Opinions, Opinion{o.Referee, Silent})
	})
}

// lostManagement reports whether the host has asked members over the network's uplink, and none has answered.
func (e Evidence) lostManagement() bool {
	return !e.reaches(onManagement) && slices.ContainsFunc(e.Opinions, func(o Opinion) bool { return o.Referee.Management })
}
