//go:build planted

package scenarios_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/planted"
	"holdfast/reports"
	"holdfast/reports/check"
	"holdfast/scenarios"
	"holdfast/scenarios/campaign/contract"
	"holdfast/scenarios/campaign/swarm"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

// catch says which script finds a planted bug, and which check it must name: one of those given.
var catch = map[planted.Bug]struct {
	script string
	checks []string
}{
	planted.ReleaseOnSend:       {"ft/power-loss-checkpoint-sent", []string{"R1"}},
	planted.ReleaseOnSuspicion:  {"ft/isolated-primary-keeps-lan", []string{"R1"}},
	planted.BarrierIgnored:      {"ha/isolated-primary", []string{"R1"}},
	planted.NoCompareAndSwap:    {"restart/vm-crash-slow-links", []string{"R2"}},
	planted.RejoinUnchecked:     {"ft/daemon-killed-primary", []string{"R1", "R2"}},
	planted.KeepFenced:          {"ft/isolated-primary", []string{"R2"}},
	planted.PromoteUnsealed:     {"network/lossy-disk-then-power-loss", []string{"R6"}},
	planted.AckUnsealed:         {"ft/power-loss-checkpoint-received", []string{"R1"}},
	planted.DetachAfterAck:      {"disk/ha-write-error", []string{"R4"}},
	planted.FlushLocalOnly:      {"ha/power-loss", []string{"R4"}},
	planted.StartStale:          {"ha/stale-copy-alone", []string{"R5"}},
	planted.StartLost:           {"disk/ha-lost-content", []string{"R5", "history"}},
	planted.AckLocal:            {"disk/ha-error-then-power-loss", []string{"R4"}},
	planted.BoundaryShort:       {"disk/ft-intent-power-loss", []string{"R6"}},
	planted.JoinOverLate:        {"found/join-over-late-write", []string{"R7"}},
	planted.ProposeOnce:         {"pool/witness-lost-then-secondary", []string{"expect", "R9"}},
	planted.StrikesForgotten:    {"health/flapping-disk", []string{"R9", "expect"}},
	planted.HangIgnored:         {"ha/vm-hang", []string{"R9", "expect"}},
	planted.RemnantKept:         {"restart/half-create", []string{"R9", "expect"}},
	planted.ApplyOpenEpoch:      {"ft/bank-power-loss", []string{"R6"}},
	planted.IntentNotUnited:     {"ha/unmirrored-write", []string{"R7"}},
	planted.ResyncForgetsBlock:  {"ha/power-loss", []string{"R7"}},
	planted.AttachEarly:         {"ha/power-loss", []string{"R7"}},
	planted.NeverReprotect:      {"ft/second-host-after-reprotection", []string{"R9"}},
	planted.PromoteOlder:        {"ft/power-loss-captured", []string{"R3"}},
	planted.PromoteOnce:         {"ft/half-create", []string{"R3"}},
	planted.WriteTimesOut:       {"disk/ha-remote-hang", []string{"R4"}},
	planted.LevelKeepsSecondary: {"level/upgrade-called-off", []string{"R4"}},
	planted.FaultsUncounted:     {"health/flapping-host", []string{"R9", "expect"}},
	planted.RetiredUsed:         {"health/retired-disk-unused", []string{"R9", "expect"}},
	planted.RehomeUnchecked:     {"pool/new-home-lost-at-once", []string{"R2"}},
	planted.LeaseWaitEarly:      {"shared/suspected-long-before", []string{"R2"}},
	planted.LeaseUnproven:       {"shared/isolated-primary", []string{"R2"}},
	planted.SilentExposure:      {"ft/power-loss-captured", []string{"R10"}},
	planted.ReservedNotCounted:  {"policy/any-host-lost", []string{"R9", "expect"}},
	planted.SitesIgnored:        {"policy/site-lost", []string{"R9", "expect"}},
	planted.RehomeUnruled:       {"policy/no-room-for-a-third-home", []string{"expect"}},
	planted.PointUnsealed:       {"dr/fail-over-unsettled", []string{"R9"}},
	planted.PointUncommitted:    {"dr/promoted-while-shipping", []string{"R6"}},
	planted.JournalReversed:     {"dr/lossy-link", []string{"R6"}},
	planted.FailBackEarly:       {"dr/fail-back-slow-disk", []string{"R5"}},
	planted.ImageTrusted:        {"image/only-copy", []string{"R5"}},
	planted.RivalOverwritten:    {"found/rival-overrides-recovery-copy", []string{"R5"}},
	planted.ReleaseBothEpochs:   {"ft/overlap-power-loss", []string{"R1"}},

	planted.OutputLeaseIgnored:   {"ha/lease-isolated-primary", []string{"R2"}},
	planted.OutputLeaseForgotten: {"ha/lease-secondary-restarts", []string{"R2"}},
	planted.OutputLeaseKept:      {"ha/lease-migrate", []string{"R1"}},

	planted.TicketsKept: {"ha/tickets-stopped-primary", []string{"R2"}},
}

// Bounds of the search for a bug, in seeds.
const (
	scriptSeeds = 40
	planSeeds   = 2000
)

// row is one line of the table: a bug and what finds it.
type row struct {
	bug          planted.Bug
	script, plan string // the check that names it; empty: not found
	runs, plans  []int  // how many it took, in each round
}

// TestPlantedBugs plants each bug and demands that its script finds it. HOLDFAST_ROUNDS is the number of rounds, each with other seeds, in
// which random plans look for it as well; none are usual. HOLDFAST_TABLES names the folder that the table of what found it is written to.
// HOLDFAST_BUGS, names with commas, leaves all other bugs out.
func TestPlantedBugs(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("HOLDFAST_ROUNDS"))
	only, byPlans := os.Getenv("HOLDFAST_BUGS"), 0
	var rows []row
	for _, bug := range planted.All() {
		if only != "" && !slices.Contains(strings.Split(only, ","), bug.String()) {
			continue
		}
		r := row{bug: bug}
		r.search(t, rounds)
		if r.script == "" {
			t.Errorf("%s does not find %v within %d seeds", catch[bug].script, bug, scriptSeeds)
		}
		if rows = append(rows, r); r.plan != "" {
			byPlans++
		}
		t.Log(r.line())
	}
	if len(rows) == 0 && slices.ContainsFunc(planted.InDaemon(), func(bug planted.Bug) bool { return strings.Contains(only, bug.String()) }) {
		t.Skip("the simulator does not execute the daemon's bugs")
	}
	require.NotEmpty(t, rows, "there are no bugs %s", only)
	if only == "" && rounds > 0 {
		require.Greater(t, byPlans, len(rows)/2, "bugs that random plans found")
	}
	if folder := os.Getenv("HOLDFAST_TABLES"); folder != "" {
		require.NoError(t, os.WriteFile(filepath.Join(folder, "planted.md"), []byte(table(rows)), 0o644))
	}
}

// The clients' history shows a takeover without the withdrawal too, and not only the monitor that knows of tickets.
func TestKeptTicketsBreakLinearizability(t *testing.T) {
	s, err := library.Get(catch[planted.TicketsKept].script)
	require.NoError(t, err)
	planted.Plant(planted.TicketsKept)
	defer planted.Plant(planted.None)
	seeds, found := hunt(1, scriptSeeds, func(seed uint64) string { return failing(s, scenarios.Options{Seed: seed}, []string{"history"}) })
	require.NotEmpty(t, found)
	t.Log("seeds:", seeds)
}

// search has the bug's script look for it, and, in as many rounds, random plans. A round without success ends it.
func (r *row) search(t *testing.T, rounds int) {
	s, err := library.Get(catch[r.bug].script)
	require.NoError(t, err)
	planted.Plant(r.bug)
	defer planted.Plant(planted.None)
	for round := range max(rounds, 1) {
		n, found := hunt(uint64(1000*round+1), scriptSeeds, func(seed uint64) string {
			return failing(s, scenarios.Options{Seed: seed}, catch[r.bug].checks)
		})
		if r.script = found; found == "" {
			break
		}
		r.runs = append(r.runs, n)
	}
	for round := range rounds {
		n, found := hunt(uint64(1_000_000*(round+1)), planSeeds, func(seed uint64) string {
			plan := swarm.Draw(seed, swarm.Options{})
			return failing(plan, scenarios.Options{Seed: seed, Limits: checkLimits, AllowUnfired: true, Guard: contract.New(plan, false).Admit}, nil)
		})
		if r.plan = found; found == "" {
			break
		}
		r.plans = append(r.plans, n)
	}
}

var checkLimits = check.Limits{Time: 10 * time.Second, Memory: 256 << 20, Workers: 1}

// failing returns a check that failed, one of those given, or, if none are, the one that decided; "": none. One that was not decided
// within its limits did not fail.
func failing(s *script.Script, opt scenarios.Options, checks []string) string {
	r, err := scenarios.Attempt(context.Background(), s, opt)
	switch {
	case err != nil:
		return "error: " + err.Error()
	case r.Outcome == reports.Pass || r.Outcome == reports.Inconclusive:
		return ""
	case checks == nil:
		return scenarios.Deciding(r).Rule
	}
	for _, f := range r.Failures {
		if slices.Contains(checks, f.Rule) {
			return f.Rule
		}
	}
	return ""
}

// hunt tries seeds until one fails, and returns how many it took and which check failed.
func hunt(first uint64, bound int, run func(seed uint64) string) (seeds int, check string) {
	var next atomic.Int64
	var lock sync.Mutex
	var all sync.WaitGroup
	best := int64(bound)
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for {
				i := next.Add(1) - 1
				lock.Lock()
				over := i >= best
				lock.Unlock()
				if over {
					return
				}
				if found := run(first + uint64(i)); found != "" {
					lock.Lock()
					if i < best {
						best, check = i, found
					}
					lock.Unlock()
				}
			}
		})
	}
	all.Wait()
	return int(best) + 1, check
}

// line is the row as a line of the table.
func (r *row) line() string {
	return fmt.Sprintf("| %s | %s | %s | %s | %s | %s | %s | %s |", r.bug, strings.Join(r.bug.Rules(), ", "), r.bug.Area(),
		catch[r.bug].script, r.script, spread(r.runs), cmp.Or(r.plan, "–"), spread(r.plans))
}

// spread is the median and the worst of some numbers; nothing of none.
func spread(numbers []int) string {
	if len(numbers) == 0 {
		return ""
	}
	sorted := slices.Sorted(slices.Values(numbers))
	return fmt.Sprintf("%d, %d", sorted[len(sorted)/2], sorted[len(sorted)-1])
}

// table is all rows, in Markdown.
func table(rows []row) string {
	var b strings.Builder
	b.WriteString("| bug | breaks | in | script | which names | seeds: median, worst | random plans name | seeds: median, worst |\n" +
		"|---|---|---|---|---|---|---|---|\n")
	for i := range rows {
		b.WriteString(rows[i].line() + "\n")
	}
	return b.String()
}
