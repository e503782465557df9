package operate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// withRecoveryNote adds the state of a VM's recovery copy to its note.
func withRecoveryNote(note string, v *v1.VM) string {
	switch {
	case v.Recovery == nil:
		return note
	case note == "":
		return recoveryNote(v)
	}
	return note + "; " + recoveryNote(v)
}

// recoveryNote says in a few words how a VM's recovery copy is.
func recoveryNote(v *v1.VM) string {
	r, what := v.Recovery, "recovery copy on "+v.RecoveryCopy
	if r.FailedOver {
		what = "copy for the failback on " + v.RecoveryCopy
	}
	progress := ""
	if r.CopiedPercent != nil {
		progress = fmt.Sprintf(", %d %% copied", r.GetCopiedPercent())
	}
	switch {
	case r.State == v1.Recovery_FIRST_COPY:
		return what + ": not usable yet" + progress
	case r.AgeMs == nil:
		return what + ": age not known" + progress
	case r.State == v1.Recovery_PAUSED || r.State == v1.Recovery_CUT_OFF:
		return what + ": complete until " + units.Time(r.CompleteUntil.AsTime())
	case r.State == v1.Recovery_LATE:
		return fmt.Sprintf("%s: LATE, %s old (target %v)%s", what, units.Age(r.GetAgeMs()), recoveryTarget(r), progress)
	}
	return fmt.Sprintf("%s: %s old (target %v)", what, units.Age(r.GetAgeMs()), recoveryTarget(r))
}

func recoveryTarget(r *v1.Recovery) time.Duration {
	return time.Duration(r.TargetMs) * time.Millisecond
}

// printRecovery prints the settings of a VM's recovery copy, if it has one.
func (a *asking) printRecovery(v *v1.VM) {
	r := v.Recovery
	if r == nil {
		return
	}
	complete, limit := "-", "none"
	if r.CompleteUntil != nil {
		complete = units.Time(r.CompleteUntil.AsTime())
	}
	if r.BandwidthBitsPerSecond != 0 {
		limit = units.BitRate(r.BandwidthBitsPerSecond)
	}
	var bridges []string
	for _, name := range slices.Sorted(maps.Keys(r.Bridges)) {
		bridges = append(bridges, name+"="+r.Bridges[name])
	}
	a.table([][]string{
		{"RECOVERY COPY", "COMPLETE UNTIL", "TARGET", "BANDWIDTH LIMIT", "BRIDGES"},
		{v.RecoveryCopy, complete, recoveryTarget(r).String(), limit, cmp.Or(strings.Join(bridges, ","), "-")},
	})
}
