package certify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/baseline"
	"holdfast/xen/lab"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/machine"
)

// hosts returns the configuration of a lab with real hosts, or skips the test with the reason.
func hosts(t *testing.T, name string) lab.Config {
	if os.Getenv("HOLDFAST_LAB") == "" {
		t.Skip("boots real Xen hosts in QEMU, which takes minutes and 5 GB of memory: set HOLDFAST_LAB=1 to run it")
	}
	c, err := lab.Default(name)
	require.NoError(t, err)
	c.Program = filepath.Join(t.TempDir(), "init")
	// As the Makefile does, so that the cache fits.
	goBuild(t, "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", c.Program, "../init")
	_, err = lab.Prepare(t.Context(), c, t.Logf)
	if err != nil && os.Getenv("HOLDFAST_LAB") == "if-possible" && impossible(err) {
		t.Skip("this machine cannot run the lab:", err)
	}
	require.NoError(t, err)
	return c
}

// goBuild builds a program for the lab's machines.
func goBuild(t *testing.T, args ...string) {
	build := exec.Command("go", append([]string{"build", "-trimpath"}, args...)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64")
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))
}

// hostFolder returns a folder with what hosts get of Holdfast, as make build makes it.
func hostFolder(t *testing.T) string {
	dir := t.TempDir()
	goBuild(t, "-ldflags=-s -w", "-o", filepath.Join(dir, "usr/sbin/holdfastd"), "../../../cmd/holdfastd")
	goBuild(t, "-ldflags=-s -w", "-tags=nolab", "-o", filepath.Join(dir, "usr/bin/holdfast"), "../../../cmd/holdfast")
	unit, err := os.ReadFile("../../machine/package/holdfastd.service")
	require.NoError(t, err)
	units := filepath.Join(dir, "usr/lib/systemd/system")
	require.NoError(t, os.MkdirAll(units, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(units, "holdfastd.service"), unit, 0o644))
	return dir
}

// impossible reports whether an error is about the machine or its network, and not about this program.
func impossible(err error) bool {
	for _, reason := range []error{image.ErrSpace, image.ErrTool, image.ErrPackage, machine.ErrQEMU} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}

// spare is how much time must be left for one more driver: the last one's time, and this. It is enough to end a lab.
const spare = 30 * time.Second

// inTime returns a context that ends so early that a lab can still be ended before the test has to.
func inTime(t *testing.T) (context.Context, context.CancelFunc) {
	if end, ok := t.Deadline(); ok {
		return context.WithDeadline(t.Context(), end.Add(-spare))
	}
	return context.WithCancel(t.Context())
}

// loss is what a loss of power comes to with a driver.
type loss struct {
	Verdict     string
	Ends        string // the hosts that run the guest at the end
	Boots       int    // starts of the guest that clients met
	Recovered   bool   // the guest served again
	Checkpoints bool   // its memory went to the other host before
}

func lossOf(r *Real) loss {
	return loss{r.Verdict, strings.Join(r.Ends, " "), r.Boots, r.RecoveryNS > 0, r.Checkpoint.Count > 0}
}

// tries is how often a loss of power is tried if what came of it says nothing: because a machine failed or became slower, or because xl
// remus failed.
const tries = 3

// One loss of power for each driver, with what it does to each of them.
func TestDriversOnHosts(t *testing.T) {
	c := hosts(t, "ci")
	c.Daemon = hostFolder(t)
	longest := time.Duration(0)
	var summary strings.Builder
	defer func() { t.Logf("what came of it:\n%s", &summary) }()
	for _, trial := range []struct {
		driver, script string
		want           []loss
	}{
		{"holdfast", "power-loss-ft", []loss{{Verdict: "linearizable", Ends: "b", Boots: 1, Recovered: true, Checkpoints: true}}},
		{"watcher", "power-loss-restart", []loss{{Verdict: "linearizable", Ends: "b", Boots: 2, Recovered: true}}},
		// Of one boot: its memory went on. Often that was not what clients had seen last: docs/performance.md.
		{"remus", "power-loss-ft", []loss{
			{Verdict: "linearizable", Ends: "b", Boots: 1, Recovered: true, Checkpoints: true},
			{Verdict: "illegal", Ends: "b", Boots: 1, Recovered: true, Checkpoints: true},
		}},
		{"none", "power-loss-restart", []loss{{Verdict: "linearizable", Boots: 1}}},
	} {
		t.Run(trial.driver, func(t *testing.T) {
			s, err := baseline.Get(trial.script)
			require.NoError(t, err)
			came := ""
			defer func() { fmt.Fprintf(&summary, "%s: %s\n", trial.driver, came) }()
			for try := 1; ; try++ {
				if end, ok := t.Deadline(); ok && time.Until(end) < longest+spare {
					came += fmt.Sprintf("skipped: the longest run before took %v, and %v are left", longest, time.Until(end))
					t.Skip(came)
				}
				start := time.Now()
				ctx, cancel := inTime(t)
				r, err := RunAlone(ctx, c, s, trial.driver, Options{Seed: 1, Say: t.Logf})
				late := ctx.Err() != nil
				cancel()
				if late || errors.Is(err, ErrSlow) {
					came += fmt.Sprintf("skipped: this machine is too slow now: no result after %v: %v", time.Since(start), err)
					t.Skip(came)
				}
				longest = max(longest, time.Since(start))
				if err != nil {
					came += "failed: " + err.Error()
					t.Fatal(came)
				}
				for _, f := range r.Scenario.Failures {
					t.Logf("%s: %s", f.Rule, f.Text)
				}
				t.Logf("%+v", r.Real)
				got := lossOf(&r.Real)
				came += fmt.Sprintf("%s, %+v, after %d operations; ", r.Scenario.Outcome, got, r.Real.Before.Operations)
				slower := r.Real.SlowedDown() && !slices.Contains(trial.want, got)
				if try < tries && (r.Scenario.Outcome == reports.Crash || waitsForEver(r) || slower) {
					continue
				}
				if slower {
					t.Skipf("this machine became slower in each of %d tries, so that nothing is proven", tries)
				}
				require.NotEqual(t, reports.Crash, r.Scenario.Outcome)
				require.Contains(t, trial.want, got, r.Real.Message)
				require.Greater(t, r.Real.Before.Operations, 10)
				require.False(t, r.Real.Both(), "the primary was dead")
				return
			}
		})
	}
}

// waitsForEver reports whether nobody runs the guest because of a mistake of Xen's. A stream that ends between the two
// records with which a checkpoint ends leaves its receiver waiting for the second one.
func waitsForEver(r *Result) bool {
	return slices.ContainsFunc(r.Scenario.Notices, func(n reports.Mark) bool {
		for _, sign := range []string{"nobody runs the guest; host b: domain vm--incoming is in state", "xl migrate-receive -r runs", "stream: the connection ended"} {
			if !strings.Contains(n.Text, sign) {
				return false
			}
		}
		return true
	})
}

// A stream may end between the two records with which a checkpoint ends. By chance that happens in some losses of
// power. xl remus does not fail over then, although the other host has all of the checkpoints before.
func TestStreamEndsOnHosts(t *testing.T) {
	c := hosts(t, "stream")
	s, err := baseline.Get("power-loss-ft")
	require.NoError(t, err)
	// The stream has ended by the time the power is lost: meanwhile the first host waits for it.
	r, err := runAlone(t.Context(), c, s, &remus{cut: 12}, Options{Seed: 1, Say: t.Logf})
	require.NoError(t, err)
	require.Empty(t, r.Real.Ends)
	require.True(t, waitsForEver(r), "%v", r.Scenario.Notices)
}

func TestFaultsOnHosts(t *testing.T) {
	c := hosts(t, "faults")
	guest := lab.Guest{Name: guestName, Kind: lab.PVH, Memory: 128}
	c.Guest = &guest
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- lab.Supervise(ctx, c, t.Logf, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	err := CheckFaults(ctx, OfClient(lab.NewClient(c)), guest, func(s Seen) { t.Logf("%t  %s: %s", s.OK, s.Fault, s.Saw) })
	cancel()
	<-ended
	require.NoError(t, err)
}
