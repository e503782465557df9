package doctor

import (
	"time"

	"holdfast/engine/pool"
	"holdfast/xen/internal/core/events"
)

// Qualification is the result of the last complete "holdfast qualify" with a host.
type Qualification struct {
	Time   time.Time `json:"time"`
	Passed bool      `json:"passed"`
	Reset  bool      `json:"reset,omitempty"` // that included resets of the host
	// Changes are phrases such as "Xen from 4.17.3 to 4.17.5".
	Changes []string `json:"changes,omitempty"`
}

func checkQualification(s *survey, r *report) string {
	hosts := s.hosts()
	if len(hosts) < pool.MinHosts {
		return ""
	}
	var never []*member
	var notReset []string
	passed := 0
	for _, m := range hosts {
		if m.facts == nil || m.facts.Qualification == nil {
			never = append(never, m)
			continue
		}
		q := m.facts.Qualification
		date := q.Time.In(s.now.Location()).Format(time.DateOnly)
		switch {
		case !q.Passed && q.Reset:
			r.add(warning, about(m), "%s failed its qualification with resets on %s.", m.Name, date).
				remedy("The report of that run names the cause. Fix it, and run this on another host.").command("holdfast qualify --with %s --reset", m.Name)
		case !q.Passed:
			r.add(warning, about(m), "%s failed its qualification on %s.", m.Name, date).
				remedy("The report of that run names the cause. Fix it, and run this on %s.", m.Name).command("holdfast qualify")
		case len(q.Changes) > 0:
			r.add(advice, about(m), "%s has changed since it was qualified on %s: %s.", m.Name, date, events.List(q.Changes)).
				remedy("Qualify it again, by running this on %s.", m.Name).command("holdfast qualify")
		default:
			if passed++; !q.Reset {
				notReset = append(notReset, m.Name)
			}
		}
	}
	if never = r.machines(never); len(never) > 0 {
		r.add(advice, about(never...), "Holdfast has not been qualified on %s.", some(about(never...).members)).
			remedy("Test it on this hardware, by running this on %s. That touches only its own guests.", never[0].Name).command("holdfast qualify")
	}
	switch {
	case passed < len(hosts):
		return ""
	case len(notReset) > 0:
		return "All hosts are qualified. That did not include resets of " + some(notReset) + "."
	}
	return "All hosts are qualified, with resets."
}
