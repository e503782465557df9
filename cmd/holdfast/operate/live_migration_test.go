package operate

import (
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	guests "holdfast/xen/testbed/memory"
)

// growsMemory keeps a guest from migrating live.
const growsMemory = "maxmem = 2\n"

// protectOnA protects a guest with some more settings, and waits until all members know that it is redundant.
func protectOnA(p *daemontest.Pool, vm, level, settings string) {
	p.A.Settings = settings
	p.A.Protect(vm, level)
	awaitRedundantOn(p, vm, "a")
}

func awaitRedundantOn(p *daemontest.Pool, vm, host string) {
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		m.Await(stateOfVM(vm, v1.VM_REDUNDANT, host))
	}
}

func TestMigrationIsLiveAtEveryLevel(t *testing.T) {
	for _, level := range []string{"restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			protectOnA(p, "db", level, "")
			time.Sleep(5 * time.Second) // a daemon that has just started reports no decisions
			var count uint64
			counted(t, p, &count)
			for _, step := range []struct{ to, command string }{{"b", "migrate db"}, {"a", "migrate db --live"}, {"b", "maintain a"}} {
				require.Regexp(t, "migrates? live", succeeds(t, p.W, append(strings.Fields(step.command), "--dry-run")...))
				succeeds(t, p.W, strings.Fields(step.command)...)
				counted(t, p, &count)
				awaitRedundantOn(p, "db", step.to)
				require.Equal(t, level, find(p.W.Status(), "db").Level)
			}
			if level != "ft" {
				awaitEvent(t, p.A, "db is migrating live to b.")
				awaitEvent(t, p.W, "db has migrated live to b.")
			}
			require.NotContains(t, succeeds(t, p.W, "events"), "was booted on b")
		})
	}
}

func TestGuestThatCannotMigrateLiveIsShutDown(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		protectOnA(p, "db", "ha", growsMemory)
		const why = "because its maxmem exceeds its memory"
		require.Contains(t, succeeds(t, p.W, "migrate", "db", "--dry-run"), "db cannot migrate live, "+why+". db shuts down and boots on b.")
		require.Contains(t, succeeds(t, p.W, "maintain", "a", "--dry-run"), "shut down and boot on their other host: db (its maxmem exceeds its memory).")
		require.Contains(t, succeeds(t, p.W, "status", "db"), why)
		require.Contains(t, isRefused(t, p.W, "migrate", "db", "--live"), why)

		succeeds(t, p.W, "set", "db", "shutdown-timeout=3m")
		require.Contains(t, succeeds(t, p.W, "migrate", "db", "--dry-run"), "more than 3 min")
		p.A.Host.Fail(guests.Ending, 16) // it is asked every 5 s
		began := time.Now()
		_, progress, code := holdfast(t, p.W.Socket, "migrate", "db")
		require.Zero(t, code, progress)
		require.Contains(t, progress, "db is shutting down")
		require.GreaterOrEqual(t, time.Since(began), 80*time.Second)
		require.NotContains(t, succeeds(t, p.A, "events"), "powered off, as in a power cut")
		awaitRedundantOn(p, "db", "b")
	})
}

// TestShutdownTimeoutIsTheDefault: the time of one stop is for that stop only.
func TestShutdownTimeoutIsTheDefault(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		protectOnA(p, "db", "ha", growsMemory)
		p.A.Host.Fail(guests.Ending, math.MaxInt)
		succeeds(t, p.W, "set", "db", "shutdown-timeout=10s")
		takes := func(args ...string) time.Duration {
			began := time.Now()
			succeeds(t, p.W, args...)
			return time.Since(began).Truncate(10 * time.Second)
		}
		require.Equal(t, 10*time.Second, takes("stop", "db"))
		succeeds(t, p.W, "start", "db")
		require.Zero(t, takes("stop", "db", "--timeout", "0"))
		succeeds(t, p.W, "start", "db")
		awaitRedundantOn(p, "db", "a")
		require.Equal(t, 10*time.Second, takes("migrate", "db"))
		require.Contains(t, isRefused(t, p.W, "set", "db", "shutdown-timeout=25h"), "from 1s to 24h")
	})
}

func TestFailedMigrationLeavesTheGuestRunning(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		protectOnA(p, "db", "ha", "")
		var count uint64
		counted(t, p, &count)
		p.B.Host.Fail(guests.Writing, math.MaxInt)
		_, errs, code := holdfast(t, p.W.Socket, "migrate", "db")
		require.NotZero(t, code)
		require.Contains(t, errs, "runs on where it was")
		awaitRedundantOn(p, "db", "a")

		_, errs, code = holdfast(t, p.W.Socket, "maintain", "a", "--within", "10s")
		require.Equal(t, exitUnfinished, code)
		require.Contains(t, errs, "db has failed to migrate live")
		awaitEvent(t, p.A, "The live migration of db has failed")
		counted(t, p, &count)

		succeeds(t, p.W, "migrate", "db", "--shutdown", "--when-ready")
		awaitRedundantOn(p, "db", "b")
	})
}

// TestHostShutdownWaitsForEveryGuest: what has not migrated in time is shut down for its other host, and no shutdown is cut short.
func TestHostShutdownWaitsForEveryGuest(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		protectOnA(p, "db", "ha", "")
		protectOnA(p, "mail", "ha", "")
		p.A.Protect("test", "none")
		require.Contains(t, succeeds(t, p.A, "maintain", "--until-boot", "--dry-run"), "shut down until the host has booted: test.")
		p.B.Host.Fail(guests.Writing, math.MaxInt)
		p.A.Host.Fail(guests.Ending, math.MaxInt)
		began := time.Now()
		succeeds(t, p.A, "stop", "mail", "--timeout", "100s", "--no-wait")

		out, errs, _ := holdfast(t, p.A.Socket, "maintain", "--until-boot", "--within", "10s")
		require.Contains(t, out, "db now runs on b.", errs)
		require.Contains(t, out, "test did not shut down in time")
		require.GreaterOrEqual(t, time.Since(began), 100*time.Second)
		for _, vm := range []string{"db", "mail", "test"} {
			guest, err := p.A.Host.Find(vm)
			require.NoError(t, err)
			require.Nil(t, guest, vm)
		}
	})
}

// TestPreviewAsksForTheTargetsMemory: nobody has asked this member for the status since the memory was taken.
func TestPreviewAsksForTheTargetsMemory(t *testing.T) {
	for command, name := range map[string]string{"migrate": "db", "maintain": "a"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			p := daemontest.Start(t)
			protectOnA(p, "db", "ha", "")
			time.Sleep(31 * time.Second) // the inventory's maximum age
			setFree(p.B, 1)
			require.Contains(t, isRefused(t, p.W, command, name, "--dry-run"), "1 MiB of memory are free")
			require.Contains(t, isRefused(t, p.W, command, name), "1 MiB of memory are free")
		})
	}
}

// TestHostShutdownRetriesALateFailure: a failure after the first checkpoint costs a resync, during which the VM has one copy.
func TestHostShutdownRetriesALateFailure(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		balk := sync.OnceFunc(func() { p.A.Host.Fail(guests.Balking, 1) })
		p.A.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectCapture && e.Flags.Has(model.FlagFinal) {
				balk()
			}
		}
		restart(p.A)
		protectOnA(p, "db", "ha", "")
		var count uint64
		counted(t, p, &count)
		succeeds(t, p.A, "maintain", "--until-boot")
		awaitEvent(t, p.A, "The live migration of db has failed")
		p.B.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		counted(t, p, &count)
	})
}
