package operate

import (
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	guests "holdfast/xen/testbed/memory"
)

// runningGuest waits until a VM is redundant, and returns its guest.
func runningGuest(p *daemontest.Pool, vm string) *guests.Domain {
	p.W.Await(func(s *v1.StatusResponse) bool { return find(s, vm).GetState() == v1.VM_REDUNDANT })
	if find(p.W.Status(), vm).RunsOn == "a" {
		return p.A.Host.Guest(vm)
	}
	return p.B.Host.Guest(vm)
}

// failOver cuts the power of db's host, and restores it when db runs on the other one.
func failOver(p *daemontest.Pool) {
	lost := p.A
	if find(p.W.Status(), "db").RunsOn == "b" {
		lost = p.B
	}
	lost.PowerOff()
	p.W.Await(func(s *v1.StatusResponse) bool {
		return find(s, "db").RunsOn != lost.Name() && find(s, "db").State == v1.VM_ONE_COPY
	})
	lost.PowerOn()
}

func clockOffset(t *testing.T, guest *guests.Domain) int64 {
	offset, err := guest.ClockOffset()
	require.NoError(t, err)
	return offset
}

func TestGenerationIDChangesOnlyWithTheHistoryOfTheDisks(t *testing.T) {
	runAtLevels(t, func(t *testing.T, level string) {
		p := createdGuest(t, level, "--os", "windows").Pool
		id := runningGuest(p, "db").GenerationID()
		require.NotZero(t, id)
		seen := map[[16]byte]bool{id: true}
		stays := func(after string) { require.Equal(t, id, runningGuest(p, "db").GenerationID(), after) }
		for _, command := range []string{"reboot db", "migrate db", "reboot db --hard", "snapshot take db before"} {
			succeeds(t, p.W, append(strings.Fields(command), "--when-ready")...)
			stays(command)
		}
		for _, command := range []string{"snapshot revert db before --confirm db", "snapshot revert db before --confirm db"} {
			succeeds(t, p.W, append(strings.Fields(command), "--when-ready")...)
			id = runningGuest(p, "db").GenerationID()
			require.False(t, seen[id], command)
			seen[id] = true
		}
		failOver(p)
		stays("a failover")
		succeeds(t, p.W, "stop", "db")
		succeeds(t, p.W, "start", "db")
		stays("a start on the other host")

		succeeds(t, p.W, "clone", "db", "copy", "--level", "ha", "--when-ready")
		require.False(t, seen[runningGuest(p, "copy").GenerationID()])
	})
}

func runAtLevels(t *testing.T, test func(t *testing.T, level string)) {
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) { test(t, level) })
	}
}

func TestGenerationIDChangesInASiteFailoverButNotInAFailBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		first := s.A.Host.Guest("db").GenerationID()
		s.loseSite()
		second := s.C.Host.Guest("db").GenerationID()
		require.NotEqual(t, first, second)
		s.regainSite()
		succeeds(t, s.C, "fail-back", "db", "--when-ready")
		require.Equal(t, second, s.A.Host.Guest("db").GenerationID())
	})
}

func TestClockOffsetSurvives(t *testing.T) {
	const hour, zone = 3600, -5 * 3600
	runAtLevels(t, func(t *testing.T, level string) {
		p := daemontest.Start(t)
		succeeds(t, p.A, "settings", "time-zone=America/Panama", "--when-ready")
		succeeds(t, p.A, "create", "db", "--os", "windows", "--disk", "2M", "--memory", "64M", "--level", level, "--when-ready")
		require.EqualValues(t, zone, clockOffset(t, runningGuest(p, "db")))

		// The daemon has no time to poll before a reboot, and no end of the guest to react to before a failover.
		require.NoError(t, runningGuest(p, "db").SetClockOffset(zone+hour))
		succeeds(t, p.W, "reboot", "db")
		require.EqualValues(t, zone+hour, clockOffset(t, runningGuest(p, "db")))
		require.NoError(t, runningGuest(p, "db").SetClockOffset(zone+2*hour))
		time.Sleep(time.Minute)
		failOver(p)
		require.EqualValues(t, zone+2*hour, clockOffset(t, runningGuest(p, "db")))

		succeeds(t, p.W, "clone", "db", "copy", "--level", "ha", "--when-ready")
		require.EqualValues(t, zone+2*hour, clockOffset(t, runningGuest(p, "copy")))

		succeeds(t, p.W, "snapshot", "take", "db", "summer", "--when-ready")
		require.NotContains(t, succeeds(t, p.W, "snapshot", "revert", "db", "summer", "--dry-run", "--when-ready"), "differs")

		file := filepath.Join(t.TempDir(), "db.cfg")
		edited := strings.Replace(succeeds(t, p.A, "config", "db"), `"-18000"`, `"7200"`, 1)
		require.NoError(t, os.WriteFile(file, []byte(edited), 0o600))
		succeeds(t, p.A, "config", "db", "--from", file, "--restart", "--when-ready")
		require.EqualValues(t, 7200, clockOffset(t, runningGuest(p, "db")), "the operator overrules the guest")
	})
}

func TestBackupHasTheClockThatTheGuestHasSet(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := createdGuest(t, "ha", "--os", "windows").Pool
		require.NoError(t, runningGuest(p, "db").SetClockOffset(3600))
		succeeds(t, p.W, "reboot", "db")
		file := filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, p.A, "backup", "db", file)
		succeeds(t, p.A, "stop", "db")
		succeeds(t, p.A, "delete", "db", "--confirm", "db", "--when-ready")
		succeeds(t, p.A, "restore", "db", file, "--confirm", "db")
		require.EqualValues(t, 3600, clockOffset(t, runningGuest(p, "db")))
	})
}

func TestWindowsHasTimeForItsUpdates(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := createdGuest(t, "ha", "--os", "windows").Pool
		p.B.Stop()
		p.B.ShutDown = func() error { return nil }
		p.B.Start()
		runningGuest(p, "db")
		require.NotContains(t, succeeds(t, p.W, "stop", "db", "--dry-run"), "powered off")
		succeeds(t, p.W, "set", "db", "shutdown-timeout=3h")
		require.Contains(t, succeeds(t, p.W, "stop", "db", "--dry-run"), "more than 3 h")
		require.Contains(t, succeeds(t, p.W, "power-down", "--except", "a", "--dry-run"), "within about 15m")
		succeeds(t, p.W, "set", "db", "shutdown-timeout=default")

		p.A.Host.Fail(guests.Ending, 200) // it is asked every 5 s
		began := time.Now()
		said, code := run(t.Context(), io.Discard, p.W.Socket, "stop", "db")
		require.Zero(t, code, said)
		require.Greater(t, time.Since(began), 15*time.Minute)
		require.False(t, find(p.W.Status(), "db").ForcedOff)

		succeeds(t, p.W, "start", "db")
		runningGuest(p, "db")
		p.A.Host.Fail(guests.Ending, math.MaxInt)
		succeeds(t, p.W, "power-down", "--except", "a", "--no-wait", "--confirm", "plant")
		time.Sleep(90 * time.Second)
		require.True(t, find(p.W.Status(), "db").ForcedOff, "a battery does not last for the updates")
	})
}

func TestServer2025MigratesLiveButRulesOutFT(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		create := strings.Fields("create db --os windows-2025 --controller ahci --disk 2M,1M,1M,1M,1M --memory 64M --when-ready")
		require.Contains(t, isRefused(t, p.A, append(create, "--level", "ft")...), "rule out level ft")
		require.Contains(t, succeeds(t, p.A, append(create, "--dry-run")...), "rule out level ft")
		succeeds(t, p.A, create...)
		require.Regexp(t, `(?s)hdtype = "ahci".*"stimer".*xvdc.*xvde.*xvdf.*hdd`, p.A.Host.Config("db"))
		require.Contains(t, isRefused(t, p.A, "protect", "db", "ft"), "synthetic timers")

		var count uint64
		counted(t, p, &count)
		succeeds(t, p.W, "migrate", "db", "--live", "--when-ready")
		counted(t, p, &count)
	})
}

func TestGuestWithSyntheticTimersIsNeverThrottled(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		for _, m := range []*daemontest.Member{p.A, p.B} {
			m.Stop()
			m.Host.AddMemory(1 << 13)
			m.CheckpointMemory = 16 << 20
			m.Start()
		}
		succeeds(t, p.A, strings.Fields("create db --os windows-2025 --disk 2M --memory 64M --when-ready")...)
		guest := runningGuest(p, "db")
		guest.Churn(1 << 10)
		_, _, code := holdfast(t, p.W.Socket, "migrate", "db", "--live")
		require.NotZero(t, code)
		require.Same(t, guest, runningGuest(p, "db"))
	})
}

func TestDoctorSaysWhatAnOldVMWouldGain(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := createdGuest(t, "ha").Pool
		protectOnA(p, "old", "ha", "type = \"hvm\"\nserial = \"pty\"\nusbdevice = \"tablet\"\n")
		report, _, _ := holdfast(t, p.A.Socket, "doctor")
		report = strings.Join(strings.Fields(report), " ")
		require.Contains(t, report, "old would have a VM Generation ID, a port for the guest agent and no VNC port in dom0.")
		require.Contains(t, report, `ms_vm_genid = "generate"; serial = [ "pty", "pty" ]; holdfast_agent = 1; vnc = 0`)
		require.NotContains(t, report, "db would have")
	})
}
