package doctor

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/core/events"
	"holdfast/xen/vm/guestconfig"
)

// checkVirtualHardware only advises, because a VM keeps the hardware with which it was created or imported.
func checkVirtualHardware(s *survey, r *report) (passed string) {
	for _, v := range s.vms {
		var what, settings []string
		for _, gain := range v.gains {
			what, settings = append(what, gain.What), append(settings, gain.Settings...)
		}
		if v.grantFrames != 0 && s.allowsLargeGrantTables() {
			what = append(what, "enough grants for all of its disks and NICs")
			settings = append(settings, fmt.Sprint("max_grant_frames = ", v.grantFrames))
		}
		if len(what) > 0 {
			r.add(advice, subject{name: v.name}, "With the hardware of a new VM, %s would have %s.", v.name, events.List(what)).
				remedy("Add this to its configuration, and restart it: %s", strings.Join(settings, "; ")).
				command("holdfast config %s --from FILE --restart", v.name)
		}
	}
	return "No VM would gain from the hardware of a new one."
}

func (s *survey) allowsLargeGrantTables() bool {
	return !slices.ContainsFunc(s.hosts(), func(m *member) bool {
		return m.machine == nil || !guestconfig.AllowsLargeGrantTables(m.machine.Release)
	})
}
