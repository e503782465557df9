package campaign

import "slices"

// checkGenerationID is called before a client hears of a guest's write. A VM Generation ID stands for one history: whoever answers under it
// has all that any guest has acknowledged under it.
func (w *world) checkGenerationID(g *guest) {
	id, d := g.domain.GenerationID(), g.data
	if w.acknowledgedUnder[id] == nil {
		w.acknowledgedUnder[id] = writes{}
	}
	acknowledged := w.acknowledgedUnder[id]
	if id == ([16]byte{}) || w.maySplit(d) || d.speaker != g { // xl has started it, or it may be on the side that loses
		return
	}
	acknowledged.keepOnly(func(x *write) bool { return !x.destroyed && !x.setAside && !d.removable[x.disk] })
	if lost := acknowledged.without(g.view().history()); len(lost) > 0 {
		w.violate(RuleStale, "%s has kept its VM Generation ID, although its disks lack %s", g, describe(lost))
	}
	for x := range g.view() {
		acknowledged[x] = true
	}
	w.checkCauseOfNewID(g)
}

// checkCauseOfNewID demands that the ID stays as long as no operator has chosen other data or overridden quorum.
func (w *world) checkCauseOfNewID(g *guest) {
	v, d := g.vm, g.data
	at := slices.Index(v.guests, g)
	if at < 1 {
		return
	}
	before := v.guests[at-1]
	id := before.domain.GenerationID()
	untouched := d.rewound.IsZero() && len(d.prompts) == 0 && !d.everReplaced && !d.edited && v.unlisted.IsZero() && w.overrides == 0
	if untouched && before.data == d && id != ([16]byte{}) && id != g.domain.GenerationID() {
		w.violate(RuleUntrue, "%s has a new VM Generation ID, although its disks have not gone back", g)
	}
}
