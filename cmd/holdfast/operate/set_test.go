package operate

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

func TestLatencyTarget(t *testing.T) { daemontest.Virtual(t, testLatencyTarget) }

func testLatencyTarget(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	target := func() uint32 { return p.W.Status().Vms[0].LatencyTargetMs }

	require.Contains(t, succeeds(t, p.W, "set", "db", "latency-target=20ms", "--dry-run"), "Nothing was changed")
	require.Zero(t, target())
	require.Equal(t, "The latency target of db is now 20 ms. It has no effect until db is at level ft.\n",
		succeeds(t, p.W, "set", "db", "latency-target=20ms"))
	require.Contains(t, succeeds(t, p.W, "status", "db"), "latency target: 20 ms")
	require.Contains(t, succeeds(t, p.W, "events", "db"), "root asked to set the latency target of db to 20 ms.")
	require.Contains(t, succeeds(t, p.W, "set", "db", "latency-target=1s", "--json"), `"DONE"`)
	require.Contains(t, isRefused(t, p.W, "set", "db", "latency-target=1001"), "from 1 to 1000 ms")
	require.Contains(t, isRefused(t, p.W, "set", "dbb", "latency-target=5"), "Did you mean db?")
	require.EqualValues(t, 1000, target())
	succeeds(t, p.W, "set", "db", "latency-target=auto")
	require.Zero(t, target())
}

func TestCheckpointMethod(t *testing.T) { daemontest.Virtual(t, testCheckpointMethod) }

func testCheckpointMethod(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.SetTransparency(inmemory.Transparency{Offered: true})
	p.B.Host.SetTransparency(inmemory.Transparency{Offered: true})
	p.A.Protect("db", "ha")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	vm := func() *v1.VM { return p.W.Status().Vms[0] }

	require.Contains(t, succeeds(t, p.W, "set", "db", "checkpoint-method=cooperative", "--dry-run"), "suspends itself for each checkpoint")
	require.Empty(t, vm().CheckpointMethod)
	require.Equal(t, "The checkpoint method of db is now cooperative. It has no effect until db is at level ft.\n",
		succeeds(t, p.W, "set", "db", "checkpoint-method=cooperative"))
	require.Contains(t, succeeds(t, p.W, "status", "db"), "checkpoint method: set to cooperative\n")
	require.Contains(t, succeeds(t, p.W, "events", "db"), "root asked to set the checkpoint method of db to cooperative.")

	succeeds(t, p.W, "protect", "db", "ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].Checkpoints != nil })
	require.Contains(t, succeeds(t, p.W, "status", "db"), "checkpoint method: cooperative, because its setting checkpoint-method is cooperative\n")

	isRefused(t, p.W, "set", "db", "checkpoint-method=transparent", "latency-target=2s")
	require.Equal(t, "cooperative", vm().CheckpointMethod, "nothing is half applied")
	succeeds(t, p.W, "set", "db", "checkpoint-method=transparent", "latency-target=5ms", "group=clinic")
	require.Equal(t, []any{"transparent", uint32(5), "clinic"}, []any{vm().CheckpointMethod, vm().LatencyTargetMs, vm().Group})
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].Checkpoints.GetMethod() == "transparent" })
	require.Contains(t, succeeds(t, p.W, "status", "db"), "checkpoint method: transparent\n")

	succeeds(t, p.W, "set", "db", "checkpoint-method=default", "latency-target=auto")
	require.Empty(t, vm().CheckpointMethod)
	require.Zero(t, vm().LatencyTargetMs)

	unknown := &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "db", CheckpointMethod: new("fast")}}}
	answer, err := daemontest.Client(p.W.Socket).Do(t.Context(), connect.NewRequest(unknown))
	require.NoError(t, err)
	require.Contains(t, answer.Msg.Text, `must be transparent, cooperative or default, not "fast"`)
}

func TestPrintedFallbacks(t *testing.T) {
	var out strings.Builder
	a := asking{Terminal: Terminal{Out: &out}}
	a.printCheckpointMethod(&v1.VM{Checkpoints: &v1.Checkpoints{Method: "transparent", Reason: "a disk request stalls", Fallbacks: 2}})
	require.Equal(t, "\ncheckpoint method: transparent; 2 in the last minute fell back to cooperative, most recently because a disk request stalls\n",
		out.String())
}

func TestPoolSettings(t *testing.T) { daemontest.Virtual(t, testPoolSettings) }

func testPoolSettings(t *testing.T) {
	p := daemontest.Start(t)
	require.Contains(t, succeeds(t, p.B, "settings", "failure-detection=500ms", "--dry-run"), "Nothing was changed")
	require.Equal(t, "failure-detection=2000ms\n", succeeds(t, p.B, "settings"))
	require.Equal(t, "The failure detection time is now 500 ms.\n", succeeds(t, p.B, "settings", "failure-detection=500"))
	require.JSONEq(t, `{"failureDetectionMs": 500}`, succeeds(t, p.B, "settings", "--json"))
	require.Contains(t, succeeds(t, p.B, "events"), "root asked to set the failure detection time to 500 ms.")
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Settings.GetFailureDetectionMs() == 500 })
	require.Contains(t, succeeds(t, p.W, "status"), "failure detection: 500 ms")
	require.Contains(t, succeeds(t, p.B, "settings", "failure-detection=default"), "now 2000 ms")
}

func TestSetPointsToProtectAndConfig(t *testing.T) {
	daemontest.Virtual(t, testSetPointsToProtectAndConfig)
}

func testSetPointsToProtectAndConfig(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	require.Contains(t, isRefused(t, p.A, "set", "db", "level=ha"), "holdfast protect db ha")
	require.Contains(t, isRefused(t, p.A, "set", "db", "memory=4G"), "holdfast config db memory=4G")
}

func TestInterruptedCommandsSetAllKeysOrNone(t *testing.T) {
	for name, c := range map[string]struct {
		line    string
		applied func(*v1.StatusResponse) []bool
	}{
		"set": {"set db group=clinic latency-target=5ms checkpoint-method=cooperative", func(s *v1.StatusResponse) []bool {
			return []bool{s.Vms[0].Group == "clinic", s.Vms[0].LatencyTargetMs == 5, s.Vms[0].CheckpointMethod == "cooperative"}
		}},
		"settings": {"settings alert.after=5m failure-detection=1s", func(s *v1.StatusResponse) []bool {
			return []bool{s.Settings.Values["alert.after"] == "5m", s.Settings.GetFailureDetectionMs() == 1000}
		}},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			var armed atomic.Bool
			stored, resume := make(chan struct{}), make(chan struct{})
			p.A.Hooks.Effect = func(e *model.Effect) {
				if e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeDocument && e.Notice.Node == model.NoNode && armed.Swap(false) {
					close(stored)
					<-resume
				}
			}
			restart(p.A)
			p.A.Protect("db", "ha")
			awaitRedundant(p.A, 1)

			// The pool loses its quorum as soon as a has the first key, and a restarts before it is back.
			armed.Store(true)
			var command sync.WaitGroup
			command.Go(func() { holdfast(t, p.A.Socket, strings.Fields(c.line)...) })
			<-stored
			p.B.Stop()
			p.W.Stop()
			close(resume)
			require.NotContains(t, c.applied(p.A.Status()), false)
			p.A.Stop()
			command.Wait()
			for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
				m.Start()
			}
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && !slices.Contains(c.applied(s), false) })
		})
	}
}

// Both commands write the document of the policies, so the log refuses the later one, which is then made again on top of the other.
func TestSimultaneousSetsKeepAllTheirKeys(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ha")
		awaitRedundant(p.A, 1)
		var commands sync.WaitGroup
		commands.Go(func() { succeeds(t, p.A, "set", "db", "group=clinic", "latency-target=5ms") })
		commands.Go(func() { succeeds(t, p.B, "set", "db", "start-order=3", "checkpoint-method=cooperative") })
		commands.Wait()
		p.W.Await(func(s *v1.StatusResponse) bool {
			return s.Vms[0].Group == "clinic" && s.Vms[0].LatencyTargetMs == 5 && s.Vms[0].CheckpointMethod == "cooperative"
		})
		require.Contains(t, succeeds(t, p.B, "policies"), "start-order = 3")
	})
}

func TestMalformedSettings(t *testing.T) {
	for line, want := range map[string]string{
		"set db":                                   "takes a VM and a setting",
		"set db latency=5":                         `no setting "latency"; use latency-target`,
		"set db latency-target":                    "needs a value",
		"set db latency-target=":                   "or auto",
		"set db latency-target=0":                  "or auto",
		"set db latency-target=-5ms":               "positive",
		"set db latency-target=1.5ms":              "whole milliseconds",
		"set db latency-target=4294967297":         "not valid",
		"set db latency-target=1 latency-target=2": "given twice",
		"set db checkpoint-method=fast":            "use transparent, cooperative or default",
		"settings failure-detection=fast":          "or default",
	} {
		_, stderr, code := holdfast(t, "unused", strings.Fields(line)...)
		require.Equal(t, exitUsage, code, line)
		require.Contains(t, stderr, want, line)
	}
}

func TestEveryMemberShowsTheCost(t *testing.T) { daemontest.Virtual(t, testEveryMemberShowsTheCost) }

func testEveryMemberShowsTheCost(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	succeeds(t, p.A, "set", "db", "latency-target=30")
	var last uint64
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		counted(t, p, &last)
	}
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		var s v1.StatusResponse
		require.NoError(t, protojson.Unmarshal([]byte(succeeds(t, m, "status", "db", "--json")), &s))
		cost := s.Vms[0].Cost
		require.Positive(t, cost.GetCheckpointsPerSecond())
		require.Positive(t, cost.GetBytesPerSecond())
		require.Positive(t, cost.GetAddedLatencyP99Ms())
		require.Contains(t, succeeds(t, m, "status", "db"), "ms p99 (target: 30 ms)")
	}
}

func TestPrintedCost(t *testing.T) {
	var out strings.Builder
	a := asking{Terminal: Terminal{Out: &out}}
	a.printCost(&v1.VM{Cost: &v1.Cost{
		PauseMs: 0.84, AddedLatencyP50Ms: 2.5, AddedLatencyP99Ms: 9, CheckpointsPerSecond: 120, BytesPerSecond: 3 << 20, ThrottledShare: 0.25,
	}})
	require.Equal(t, `
COST            LAST MINUTE
added latency   2.5 ms median, 9.0 ms p99 (target: auto)
pause           0.8 ms median
checkpoints     120.0 a second
bandwidth       3 MiB/s
throttled       25.0 % of the time
`, out.String())

	out.Reset()
	slow := &v1.VM{Cost: &v1.Cost{PauseMs: 41, CheckpointsPerSecond: 0.6, SpeedShare: new(0.042), Advice: "db is slow: holdfast protect db ha"}}
	a.printCost(slow)
	require.Equal(t, `
COST            LAST MINUTE
added latency   - (target: auto)
pause           41.0 ms median
checkpoints     0.6 a second
bandwidth       0 B/s
throttled       0.0 % of the time

advice: db is slow: holdfast protect db ha
`, out.String())
	require.Empty(t, note(slow), "the share is only an estimate")
}
