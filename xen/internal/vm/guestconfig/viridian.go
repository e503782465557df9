package guestconfig

import (
	"fmt"
	"slices"
	"strings"
)

// timerGroups are the groups of Hyper-V enlightenments that checkpoints break. Each time that Xen unpauses a guest, as it does for every
// count of dirty pages, it postpones a periodic synthetic timer by a whole period. It also writes a timer's message into the guest's memory
// without a mark in the dirty log.
var timerGroups = []string{"stimer", "synic"}

// xlWithoutSyntheticTimers returns the line that replaces a viridian setting with one of these groups, or "". Later entries override
// earlier ones.
func xlWithoutSyntheticTimers(entries []string) string {
	var kept []string
	enabled := map[string]bool{}
	for _, entry := range entries {
		group, disables := strings.CutPrefix(strings.ToLower(entry), "!") // xl ignores the case of a group
		if slices.Contains(timerGroups, group) {
			enabled[group] = !disables
			continue
		}
		if kept = append(kept, entry); entry == "all" {
			enabled["stimer"], enabled["synic"] = true, true
		}
	}
	if !enabled["stimer"] && !enabled["synic"] {
		return ""
	}
	return strings.TrimSpace(xlList("viridian", append(kept, "!stimer", "!synic")))
}

// CheckTimers returns why the guest should not get level ft, or nil. One that got it from an earlier release keeps it.
func (s *Spec) CheckTimers() error {
	if s.WithoutSyntheticTimers == "" {
		return nil
	}
	return fmt.Errorf("%s has Hyper-V's synthetic timers (stimer or synic), which can stop ticking at level ft. Set %s and restart it, or use level ha",
		s.Definition.Name, s.WithoutSyntheticTimers)
}
