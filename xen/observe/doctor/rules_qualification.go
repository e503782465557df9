package doctor

import (
	"time"

	"holdfast/engine/pool"
	"holdfast/xen/core/events"
)

// Qualification is what "holdfast qualify" has found on a host.
type Qualification struct {
	Results
	// Changes are those since Last, as phrases such as "Xen from 4.17.3 to 4.17.5".
	Changes []string `json:"changes,omitempty"`
}

// Results are stored in the pool's log. Last is of the steps without a reset, and Resets of those that reset the host; nil: there is none.
type Results struct {
	Last   *Result `json:"last,omitempty"`
	Resets *Result `json:"resets,omitempty"`
}

// Result is one of them.
type Result struct {
	Time     time.Time `json:"time"`
	Passed   bool      `json:"passed"`
	Skipped  uint32    `json:"skipped,omitempty"`  // steps that could not run
	PowerCut bool      `json:"powerCut,omitempty"` // the resets took the host's power
}

func checkQualification(s *survey, r *report) string {
	hosts := s.hosts()
	if len(hosts) < pool.MinHosts {
		return ""
	}
	date := func(of *Result) string { return of.Time.In(s.now.Location()).Format(time.DateOnly) }
	var never []*member
	var notReset, notCut []string
	passed := 0
	for _, m := range hosts {
		var q Qualification
		if m.facts != nil {
			q = m.facts.Qualification
		}
		switch {
		case q.Resets == nil:
			notReset = append(notReset, m.Name)
		case !q.Resets.Passed:
			flag := map[bool]string{false: "--reset", true: "--power-command COMMAND"}[q.Resets.PowerCut]
			r.add(warning, about(m), "%s failed its qualification with resets on %s.", m.Name, date(q.Resets)).
				remedy("The report of that run names the cause. Fix it, and run this on another host.").command("holdfast qualify --with %s "+flag, m.Name)
		case !q.Resets.PowerCut:
			notCut = append(notCut, m.Name)
		}
		switch {
		case q.Last == nil:
			never = append(never, m)
		case !q.Last.Passed:
			r.add(warning, about(m), "%s failed its qualification on %s.", m.Name, date(q.Last)).
				remedy("The report of that run names the cause. Fix it, and run this on %s.", m.Name).command("holdfast qualify")
		case len(q.Changes) > 0:
			r.add(advice, about(m), "%s has changed since it was qualified on %s: %s.", m.Name, date(q.Last), events.List(q.Changes)).
				remedy("Qualify it again, by running this on %s.", m.Name).command("holdfast qualify")
		case q.Last.Skipped > 0:
			r.add(advice, about(m), "%s was qualified only in part on %s: %s could not run.", m.Name, date(q.Last), count(int(q.Last.Skipped), "step")).
				remedy("The report of that run says why.")
		default:
			passed++
		}
	}
	if never = r.machines(never); len(never) > 0 {
		r.add(advice, about(never...), "Holdfast has not been qualified on %s.", some(about(never...).members)).
			remedy("Test it on this hardware, by running this on %s. That touches only its own guests.", never[0].Name).command("holdfast qualify")
	}
	if passed < len(hosts) {
		return ""
	}
	text := "All hosts are qualified."
	if len(notReset) > 0 {
		text += " That did not include resets of " + some(notReset) + "."
	}
	if len(notCut) > 0 {
		text += " The resets of " + some(notCut) + " were no power cuts."
	}
	return text
}
