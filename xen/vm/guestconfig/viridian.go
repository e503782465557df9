package guestconfig

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/hypervisor/xlcfg"
)

// These groups of Hyper-V enlightenments do not survive being paused all the time; see arch/x86/hvm/viridian in Xen.
var (
	// Xen stops the reference counter while a guest is paused, and never makes up for that. The reference TSC page follows the counter.
	clockGroups = []string{"time_ref_count", "reference_tsc"}
	// Each time that Xen unpauses a guest, as it does for every count of dirty pages, it postpones a periodic synthetic timer by a whole
	// period. It also writes a timer's message into the guest's memory without a mark in the dirty log.
	timerGroups = []string{"stimer", "synic"}
)

// Viridian is what level ft needs to know of a guest's Hyper-V enlightenments.
type Viridian struct {
	// Enabled says that it has any, and so probably runs Windows.
	Enabled bool
	// Timers says that it has synthetic timers, which also rule out throttling it in a live migration.
	Timers bool
	// Instead is the setting that would take those and the reference counter from it; empty: it has neither.
	Instead string
	// NoHPET says that it has enlightenments, but no HPET. Without the reference counter, Windows then falls
	// back on the ACPI PM timer, which Xen advances once more each time that it saves the guest's context; see acpi_save in Xen.
	NoHPET bool
}

// xlViridian reads the settings hpet and viridian. The latter is a list of groups, or a number that turns the defaults on.
func xlViridian(c xlcfg.Config) (v Viridian) {
	entries := c["viridian"]
	if c.Bool("viridian", false) {
		entries = []string{"defaults"}
	}
	// xl allows no group without base.
	hasBase := func(entry string) bool {
		return entry == "all" || entry == "defaults" || strings.EqualFold(entry, "base")
	}
	v.Enabled = slices.ContainsFunc(entries, hasBase)
	v.NoHPET = v.Enabled && !c.Bool("hpet", true)

	harmful := slices.Concat(clockGroups, timerGroups)
	var kept, implied []string
	enabled := map[string]bool{}
	for _, entry := range entries {
		group, disables := strings.CutPrefix(strings.ToLower(entry), "!") // xl ignores the case of a group
		if slices.Contains(harmful, group) {
			enabled[group] = !disables
			continue
		}
		switch kept = append(kept, entry); entry {
		case "all": // overrides the entries before it
			implied = harmful
			clear(enabled)
		case "defaults":
			if implied == nil {
				implied = []string{"time_ref_count"}
			}
		}
	}
	for _, group := range implied {
		if _, named := enabled[group]; !named {
			enabled[group] = true
		}
		kept = append(kept, "!"+group)
	}
	has := func(group string) bool { return enabled[group] }
	switch v.Timers = slices.ContainsFunc(timerGroups, has); {
	case !slices.ContainsFunc(harmful, has):
	case len(kept) == 0:
		v.Instead = "viridian = 0"
	default:
		v.Instead = strings.TrimSpace(xlList("viridian", kept))
	}
	return v
}

// CheckViridian returns why the guest should not get level ft, or nil. One that got it from an earlier release keeps it.
func (s *Spec) CheckViridian() error {
	const hpet = "hpet = 1"
	v := s.Viridian
	what, instead := "Hyper-V's reference counter (time_ref_count or reference_tsc), which falls behind with every checkpoint", v.Instead
	if v.Timers {
		what = "Hyper-V's synthetic timers (stimer or synic), which can stop ticking"
	}
	switch {
	case v.Instead == "" && !v.NoHPET:
		return nil
	case v.Instead == "":
		what, instead = "Viridian but no HPET, so Windows may keep time by the ACPI PM timer, which runs too fast", hpet
	case v.NoHPET:
		instead += " and " + hpet
	}
	return fmt.Errorf("%s has %s at level ft. Set %s and restart it, or use level ha", s.Definition.Name, what, instead)
}
