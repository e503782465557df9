package scenarios_test

import (
	"context"
	"hash/crc32"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/library"
)

// lastMoment measures a time by all of its expectations: how late a frozen host may thaw before its watchdog resets it. Slow disks renew its lease
// later, so that moment comes sooner.
const lastMoment = "shared/freeze-before-w"

// beforeCommit has the scripts that inject a fault just after a command is in the log. With slow disks the fault comes first, so the
// run takes another course, in which this one expectation does not hold.
var beforeCommit = map[string]string{
	"dr/fail-back-abandoned":              "restarts(db) >= 2",
	"found/rival-overrides-recovery-copy": "event override(b)",
	"found/takeover-after-override":       "primary(db) = b",
}

// TestSlowSystemDisks runs the library on members whose system disks take long to make something durable. No rule may be
// broken then, however long that is, and up to 50 ms no script fails but those that measure time.
//
// HOLDFAST_SYNC_TIMES=0s,20ms,50ms,100ms,200ms runs all scripts at each of these times, 0s being a good disk, and prints how many pass;
// else it is one in eight. Their names decide which, so that a new script does not change the rest of the sample.
func TestSlowSystemDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("each run is one goroutine")
	}
	times, names := []string{"50ms", "200ms"}, library.List()
	if all := os.Getenv("HOLDFAST_SYNC_TIMES"); all != "" {
		times = strings.Split(all, ",")
	} else {
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return crc32.ChecksumIEEE([]byte(name))%8 != 0 })
	}
	for _, text := range times {
		t.Run(text, func(t *testing.T) {
			d, err := time.ParseDuration(text)
			require.NoError(t, err)
			passed := 0
			for i, r := range withSyncTime(t, names, d) {
				if r.Outcome == reports.Pass {
					passed++
					continue
				}
				t.Logf("%s: %s: %s", names[i], r.Outcome, scenarios.Deciding(r).Text)
				assert.Equal(t, reports.Liveness, r.Outcome, "%s breaks a rule", names[i])
				if d <= 50*time.Millisecond && names[i] != lastMoment {
					assert.True(t, measuresTime(r, beforeCommit[names[i]]), "%s fails, and not for its measures of time: %v", names[i], r.Failures)
				}
			}
			t.Logf("%d of %d scripts pass with system disks that take %v", passed, len(names), d)
		})
	}
}

// measuresTime reports whether nothing failed but expectations of how long something takes, and the excused one.
func measuresTime(r *reports.Scenario, excused string) bool {
	for _, e := range r.Expectations {
		if measure, _, _ := strings.Cut(e.Text, "("); !e.OK && e.Text != excused && !slices.Contains([]string{"pause", "rpo", "redundant"}, measure) {
			return false
		}
	}
	return !slices.ContainsFunc(r.Failures, func(f reports.Failure) bool { return f.Rule != "expect" })
}

// withSyncTime runs scripts of the library as they are written, as many at a time as there are processors.
func withSyncTime(t *testing.T, names []string, d time.Duration) []*reports.Scenario {
	results, next := make([]*reports.Scenario, len(names)), make(chan int)
	var done sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		done.Go(func() {
			for i := range next {
				s, err := library.Get(names[i])
				if !assert.NoError(t, err) {
					continue
				}
				results[i], err = scenarios.Attempt(context.Background(), s, scenarios.Options{Seed: 1, SyncTime: d})
				assert.NoError(t, err)
			}
		})
	}
	for i := range names {
		next <- i
	}
	close(next)
	done.Wait()
	return results
}
