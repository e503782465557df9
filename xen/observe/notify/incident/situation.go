package incident

import (
	"slices"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/pool/settings"
)

// finding is a problem with what the settings and the time make of it.
type finding struct {
	Problem
	told    string // its key in Incident.Told
	since   time.Time
	due     bool
	muted   bool
	planned bool
	drill   bool
}

// situation is all that one step knows.
type situation struct {
	*Input
	findings []finding
	notes    []Note   // those to report, without duplicates
	notices  []Note   // likewise, those of planned work
	told     []string // of all open incidents
	settling bool     // the pool is not redundant, but for less than settleTime
}

func (in *Input) atMost(d time.Duration) time.Duration { return min(d, in.Settings.Alert.After) }

// has reports whether there is a mute of a kind for the pool, or for one of some names.
func (in *Input) has(kind settings.MuteKind, names ...string) bool {
	return slices.ContainsFunc(in.Mutes, func(m settings.Mute) bool {
		return m.Kind == kind && (m.Name == "" || slices.Contains(names, m.Name))
	})
}

// judge decides how long a problem may last before it is reported.
func (s *situation) judge(p Problem, sp *spell, inMaintenance bool) finding {
	f := finding{Problem: p, told: p.key(), since: sp.since}
	delay := s.Settings.Alert.After
	if p.critical() && p.Kind != events.ProblemStarting { // a start takes longer than a failover
		delay = s.atMost(criticalDelay)
	}
	switch {
	case s.has(settings.Drill, p.Members...) && !p.critical() && p.Kind != events.ProblemResync:
		// Under another key, it is news again if it outlasts the drill.
		f.drill, f.told, delay = true, "drill/"+f.told, s.atMost(drillDelay)
	case p.critical() && p.VM != "": // work on a host is no reason for a VM to be down
		f.muted = s.has(settings.ByOperator, p.VM)
	case p.critical():
		f.muted = s.has(settings.ByOperator, p.Members...)
	default:
		// Work on a host has gone wrong if its VMs have failed over.
		failed := slices.ContainsFunc(s.notes, func(n Note) bool { return n.isFailover() && slices.Contains(p.Members, n.Member) })
		expected := s.has(settings.Planned, p.Members...) && !failed && !slices.ContainsFunc(p.Members, s.knowsLost)
		f.muted = expected || s.has(settings.ByOperator, append([]string{p.VM}, p.Members...)...)
		// A resync needs nobody. If a failure has made it necessary, that failure is reported.
		routine := p.Kind == events.ProblemMaintenance || p.delaysAllClear()
		f.planned = routine || inMaintenance && !failed && p.Kind != events.ProblemOutOfService
		if f.planned {
			delay = s.Settings.Alert.Quiet
		}
	}
	f.due = !f.muted && sp.lasted >= delay
	return f
}

// maintained returns a test for the hosts that are in maintenance.
func (in *Input) maintained() func(host string) bool {
	hosts := map[string]bool{}
	for _, p := range in.Problems {
		if p.Kind == events.ProblemMaintenance {
			hosts[p.Name] = true
		}
	}
	return func(host string) bool { return hosts[host] }
}

func (s *situation) mutesNote(n Note) bool {
	switch {
	case n.isFailover() && s.has(settings.Drill, n.Member):
		return false
	case n.isReset() && (s.has(settings.Drill, n.Member) || s.wasTold("drill/"+Problem{Kind: events.ProblemHostLost, Name: n.Member}.key())):
		return true // a host with a watchdog takes the drill's reset for the watchdog's
	case n.Critical && n.VM != "":
		return s.has(settings.ByOperator, n.VM)
	}
	return s.has(settings.ByOperator, n.VM, n.Member)
}

func (s *situation) wasTold(key string) bool {
	_, found := slices.BinarySearch(s.told, key)
	return found
}

// knowsLost reports whether people have been told that a member is unreachable.
func (s *situation) knowsLost(member string) bool {
	key := Problem{Kind: events.ProblemHostLost, Name: member}.key()
	return s.wasTold(key) && !s.has(settings.Drill, member) || s.wasTold("drill/"+key) && s.has(settings.Drill, member)
}

// followsFromLoss reports whether a VM's warning is only what the reported loss of a host implies.
func (s *situation) followsFromLoss(f finding) bool {
	return !f.critical() && f.VM != "" && slices.ContainsFunc(f.Members, s.knowsLost)
}

// troubled reports whether an incident has to stay open. A problem that is muted, or expected of maintenance, only counts if it was
// reported.
func (s *situation) troubled() bool {
	return s.settling || slices.ContainsFunc(s.findings, func(f finding) bool {
		return s.wasTold(f.told) || !f.muted && (!f.planned || f.due || f.delaysAllClear())
	})
}

// reportable returns the problems that a message names.
func (s *situation) reportable() []finding {
	return slices.DeleteFunc(slices.Clone(s.findings), func(f finding) bool {
		return f.muted || !f.due && !s.wasTold(f.told) && (f.planned || f.critical())
	})
}
