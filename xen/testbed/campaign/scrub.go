package campaign

import (
	"slices"
	"strings"

	"holdfast/engine/model"
)

// FirstScrubSeed is the first whose plan may have the command scrub. The searches for planted bugs use the plans before it, and a scrub
// would repair what they are to find.
const FirstScrubSeed = 1201

// maybeScrub has random numbers of its own, so the rest of the plan is as it would be without it.
func (a *author) maybeScrub(chance float64) {
	if a.scrubs == nil || a.scrubs.Float64() >= chance {
		return
	}
	forms := []string{"any$ scrub VM", "any$ scrub VM", "any$ scrub VM &", "any$ scrub VM --no-wait\nany$ cancel VM.operation"}
	a.add("%s", forms[a.scrubs.IntN(len(forms))])
}

// checkScrub demands that a scrub that has succeeded leaves no block that had rotted before it in a copy that it has read. A block
// that has lost its checksum is left to the checks in rot_voided.go.
func (w *world) checkScrub(op *operation) {
	if op.Command != "scrub" || !w.undisturbed(op) {
		return
	}
	_, list, _ := strings.Cut(op.Action, " on ")
	hosts := strings.Fields(strings.ReplaceAll(list, ",", ""))
	for _, r := range w.copyRots[:op.rots] {
		hasChecksum := r.incarnation == r.host.checksumIncarnation() && !r.voided && !r.unchecked
		if r.of.name != op.Vm || !hasChecksum || !slices.Contains(hosts, r.host.name()) {
			continue
		}
		for _, f := range w.copyFiles(r.of, model.Nodes(r.host.number())) {
			if f.isRotten(r.slot) {
				w.violate(RuleUntrue, "%s has succeeded, but %v is still rotten in %s", op, r.write, f.path)
			}
		}
	}
}

// checkScrubFailure takes a scrub that has not succeeded, although nothing has disturbed it.
func (w *world) checkScrubFailure(op *operation) {
	if op.Code == "CORRUPT" && w.result.Faults == 0 && !w.hasRotted {
		w.violate(RuleUntrue, "%s has found damage, although there was no fault: %s", op, op.Text)
	}
}
