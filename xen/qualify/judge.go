package qualify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"holdfast/reports"
	"holdfast/reports/check"
	"holdfast/reports/history"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
)

// maxPoints bounds the latencies that a result keeps.
const maxPoints = 1200

// judge draws all conclusions. The failures that name a cause come before those of the history, which shows only the effect.
func (p *play) judge(ctx context.Context, cursor string) *reports.Scenario {
	end, stats, vm := p.now(), p.clients.Stats(), p.step.Script.VMs[0]
	h := p.clients.Finish(p.zero)
	out := &reports.Scenario{
		Outcome: reports.Pass, SimulatedNS: int64(end), Faults: p.marks, Notices: p.notices(ctx, cursor),
		Latency: reports.Sample(check.Points(h, vm.Name, end), maxPoints), VMs: []reports.VM{p.timeline(end)},
	}
	paused, pause := check.PauseAt(h, 0, cmp.Or(p.stopped, end))
	seen, boots := check.Measure(h, 0), len(stats.Boots)
	m := &out.Measures
	m.Operations, m.Unknown, m.Resets = int64(seen.Completed), int64(seen.Unknown), stats.Resets+p.resets
	m.LongestPauseNS, m.ConvergenceNS = int64(pause), int64(p.converged)
	m.Restarts = int64(boots - 1)
	if m.Promotions = max(0, int64(len(out.VMs[0].Spans))-1-m.Restarts); m.Promotions+m.Restarts > 0 && reports.CountFaults(p.marks) > 0 {
		began := paused
		for _, at := range p.crashes { // a cut before that has stalled the clients already
			if at > paused && at < paused+pause {
				began = at
			}
		}
		m.RTO = []int64{int64(paused + pause - began)}
	}
	if seen.LostWrites != nil {
		m.LostOperations = int64(*seen.LostWrites)
	}

	p.judgeGuest(pause)
	p.judgeCuts(h)
	permitted := slices.ContainsFunc(p.step.Script.Expects, func(e script.Expect) bool { return e.Kind == script.ExpectStateLost })
	if p.step.Method != "" && !permitted && m.Restarts+m.Resets > 0 {
		p.fail("R3", "the guest did not keep its memory and connections: reboots %d, connections lost %d", m.Restarts, m.Resets)
	}
	if !permitted || m.Restarts == 0 || vm.Service != script.ServiceRegisters {
		p.judgeHistory(out, h)
	}
	for i := range p.step.Script.Expects {
		if e := &p.step.Script.Expects[i]; e.Kind != script.ExpectStateLost && len(p.before.Failures) == 0 {
			ok, got := p.compare(e, m, h)
			if out.Expectations = append(out.Expectations, reports.Expectation{Text: e.String(), Line: e.Note.Line, OK: ok, Got: got}); !ok {
				p.fail("expect", "line %d: %s; %s", e.Note.Line, e, got)
			}
		}
	}
	out.Failures = p.failures
	for _, f := range out.Failures {
		outcome, other := map[string]reports.Outcome{
			"R9": reports.Liveness, "expect": reports.Liveness, "crash": reports.Crash, "undecided": reports.Inconclusive,
		}[f.Rule]
		if !other {
			outcome = reports.Safety
		}
		out.Outcome = reports.Worst(out.Outcome, outcome)
	}
	return out
}

// Clocks may differ by this much, and by a part in driftShare of the time. At a move, a guest's wall clock may be set by its new host.
const clockTolerance, driftShare = 2 * time.Second, 50

// judgeGuest reports what the guest has found, and compares its clocks with this host's. They may lose the time of each failover.
func (p *play) judgeGuest(pause time.Duration) {
	last := p.before
	if p.after != nil {
		last = *p.after
	}
	for _, text := range last.Failures {
		p.fail("R13", "the guest found that %s", text)
	}
	if p.step.Method != "" && p.before.Boot != p.guest.boot { // what it had found is gone with its memory
		p.fail("R3", "the guest crashed and booted again while it was being prepared for this step")
	}
	if p.guest.boot = last.Boot; p.after == nil || last.Boot != p.before.Boot {
		return
	}
	least, most := last.asked.Sub(p.before.answered), last.answered.Sub(p.before.asked)
	slack := clockTolerance + most/driftShare
	if step := last.Monotonic - p.before.Monotonic; step <= 0 || step > most+slack {
		p.fail("R13", "the guest's monotonic clock advanced by %v in %v", step.Round(time.Millisecond), most.Round(time.Millisecond))
	}
	if step := last.Realtime - p.before.Realtime; step < least-slack-pause*time.Duration(len(p.marks)) || step > most+slack {
		p.fail("undecided", "the guest's wall clock advanced by %v in %v. Check that the hosts' clocks agree", step.Round(time.Millisecond), most.Round(time.Millisecond))
	}
}

// logLag is how much later than the primary this host may learn that the pool lets that go on alone.
const logLag = time.Second

// leaseWait is the longest that a secondary waits for a lease that it has granted.
const leaseWait = 1250 * time.Millisecond

// judgeCuts looks for operations that began and ended while the other host could acknowledge nothing, and was still counted on.
func (p *play) judgeCuts(h *history.History) {
	early, outlasted := 0, false
	for _, c := range p.cuts {
		for _, at := range p.losses { // the guest or its host may be gone before the cut is healed
			if at > c.from {
				c.to = min(c.to, at)
			}
		}
		until := time.Duration(0)
		for _, s := range p.seen() {
			if s.vm.GetRevision() == c.revision && s.vm.GetState() == v1.VM_REDUNDANT {
				until = min(s.at-logLag, c.to)
			}
		}
		missed := func(span time.Duration) bool { return until <= c.from+span && c.to-c.from > span+pollInterval+logLag }
		if missed(0) || p.step.Method == "" && missed(leaseWait) {
			p.fail("undecided", "the pool gave the second copy up before the cut could show whether replies wait for it")
		}
		outlasted = outlasted || p.stream.echoedWithin(p.zero.Add(c.from+leaseWait), p.zero.Add(until))
		for i := range h.Operations {
			o := &h.Operations[i]
			needsOther := p.step.Method != "" || o.Func != history.Read && o.Status == history.OK
			if check.Answered(o) && needsOther && time.Duration(o.CallTime) > c.from && time.Duration(o.ReturnTime) < until {
				early++
			}
		}
	}
	switch {
	case early > 0 && p.step.Method != "":
		p.fail("R1", "%s: the guest answered while its replication was cut", releasedEarly)
	case early > 0:
		p.fail("R4", "writes completed before the second copy had them: %d were acknowledged while replication was cut", early)
	case outlasted:
		p.fail("R2", "the guest still answered %v after its replication was cut, when every lease has run out and a successor may speak", leaseWait)
	}
}

func (p *play) judgeHistory(out *reports.Scenario, h *history.History) {
	v, err := check.Check(h, check.Limits{})
	if err != nil {
		p.fail("crash", "the history cannot be checked: %v", err)
		return
	}
	result := reports.Linearizable
	switch v.Result {
	case check.Illegal:
		result = reports.Illegal
		p.fail("history", "%s", v.Message)
	case check.Unknown:
		result, out.Outcome = reports.Undecided, reports.Inconclusive
	}
	out.Verdicts = append(out.Verdicts, reports.Verdict{
		Object: h.Object, Model: string(v.Model), Result: result, Operations: v.Operations, Partitions: len(v.Partitions), WallNS: int64(v.Duration), Message: v.Message,
	})
}

// measured are the expectations that compare knows.
var measured = []script.ExpectKind{
	script.ExpectPause, script.ExpectPromotions, script.ExpectRestarts, script.ExpectResets, script.ExpectLost, script.ExpectPrimary,
	script.ExpectSecondary, script.ExpectConverged, script.ExpectServed, script.ExpectStalled, script.ExpectStateLost,
}

// compare returns whether an expectation was met, and what was seen.
func (p *play) compare(e *script.Expect, m *reports.Measures, h *history.History) (ok bool, got string) {
	counted := func(n int64, what string) (bool, string) {
		return e.Comparator.Holds(n, int64(e.Count)), fmt.Sprint(n, " ", what)
	}
	switch runsOn := p.latest().vm.GetRunsOn(); e.Kind {
	case script.ExpectPause:
		return e.Comparator.Holds(m.LongestPauseNS, int64(e.Duration)), "longest pause " + reports.FormatNS(m.LongestPauseNS)
	case script.ExpectPromotions:
		return counted(m.Promotions, "failovers or live migrations")
	case script.ExpectRestarts:
		return counted(m.Restarts, "reboots")
	case script.ExpectResets:
		return counted(m.Resets, "connections lost")
	case script.ExpectLost:
		return counted(m.LostOperations, "acknowledged changes lost")
	case script.ExpectPrimary, script.ExpectSecondary:
		return (p.hostOf(e.Role) == runsOn) == (e.Kind == script.ExpectPrimary), "it runs on " + runsOn
	case script.ExpectConverged:
		if p.converged < 0 {
			return false, "it did not converge"
		}
		return p.converged <= e.Duration, "converged after " + reports.FormatNS(int64(p.converged))
	}
	n := check.Answers(h, e.From+p.lateAt(e.From), e.To+p.lateAt(e.To-1))
	return (n > 0) == (e.Kind == script.ExpectServed), fmt.Sprint(n, " operations completed")
}

// timeline returns where the guest ran and how it was protected, by the status.
func (p *play) timeline(end time.Duration) reports.VM {
	declared := p.step.Script.VMs[0]
	vm := reports.VM{Name: declared.Name, Level: declared.Level.String(), Service: declared.Service.String()}
	extend := func(spans []reports.Span, host string, kind reports.SpanKind, at time.Duration) []reports.Span {
		if last := len(spans) - 1; last >= 0 && spans[last].Host == host && spans[last].Kind == kind {
			return spans
		} else if last >= 0 {
			spans[last].To = reports.Time(at)
		}
		return append(spans, reports.Span{Host: host, From: reports.Time(at), To: reports.Time(end), Kind: kind})
	}
	for _, s := range p.seen() {
		kind := reports.Down
		switch s.vm.GetState() {
		case v1.VM_REDUNDANT:
			kind = reports.Protected
		case v1.VM_ONE_COPY, v1.VM_UNPROTECTED, v1.VM_UPGRADING:
			kind = reports.Exposed
		}
		if s.vm != nil && s.at < end {
			vm.Spans, vm.Protection = extend(vm.Spans, s.vm.RunsOn, reports.Runs, s.at), extend(vm.Protection, "", kind, s.at)
		}
	}
	return vm
}

// notices returns the events about the guest. Those that name a user are left out.
func (p *play) notices(ctx context.Context, cursor string) (marks []reports.Mark) {
	answer, err := p.Pool.Events(ctx, connect.NewRequest(&v1.EventsRequest{After: cursor, About: p.guest.name}))
	if err != nil {
		return nil // they only illustrate the result
	}
	for _, e := range answer.Msg.Events {
		if e.Vm == p.guest.name && e.Author == "" {
			marks = append(marks, reports.Mark{At: reports.Time(max(0, e.Time.AsTime().Sub(p.zero))), Text: e.Text})
		}
	}
	return marks
}
