package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func stateOfVM(vm string, state v1.VM_State, on string) func(*v1.StatusResponse) bool {
	return func(s *v1.StatusResponse) bool { return find(s, vm).State == state && find(s, vm).RunsOn == on }
}

// TestMaintainUntilBoot: a machine that is about to boot gives its guests away, and switches those off that it alone can run. It takes
// that back when it has booted, not when only its daemon starts again.
func TestMaintainUntilBoot(t *testing.T) { daemontest.Virtual(t, testMaintainUntilBoot) }

func testMaintainUntilBoot(t *testing.T) {
	p := daemontest.Start(t)
	decides := func(s *v1.StatusResponse) bool { return s.Majority }
	p.A.Protect("db", "ft")
	p.A.Protect("alone", "none")
	p.A.Protect("mail", "none")
	p.A.Protect("off", "none")
	p.A.Await(stateOfVM("db", v1.VM_REDUNDANT, "a"))
	_, _, code := holdfast(t, p.A.Socket, "stop", "off")
	require.Zero(t, code)

	out, _, code := holdfast(t, p.A.Socket, "maintain", "--until-boot")
	require.Zero(t, code)
	require.Equal(t, "Cannot be moved to another host now: alone, mail\nalone is off until this machine has booted.\nmail is off until this machine has booted.\n", out)
	p.B.Await(stateOfVM("db", v1.VM_ONE_COPY, "b")) // b does not count on a any more, though a still answers

	out, _, _ = holdfast(t, p.B.Socket, "events")
	require.Contains(t, out, "a is in maintenance, and is off or shutting down.")
	require.NotContains(t, out, "unreachable")

	inMaintenance := func(s *v1.StatusResponse) bool { return s.Members[0].State == v1.Member_MAINTENANCE }
	p.A.Stop()
	p.A.Start()
	p.A.Await(decides)
	p.A.Await(inMaintenance)
	_, _, code = holdfast(t, p.A.Socket, "maintain", "--until-boot")
	require.Equal(t, exitRefused, code, "it is in maintenance already")

	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Members[0].State == v1.Member_SILENT })
	out, _, _ = holdfast(t, p.B.Socket, "status")
	require.Contains(t, out, "to do: a is in maintenance and unreachable. Switch it on when the work is done.\n")
	p.A.Boot = "second"
	p.A.PowerOn()
	p.A.Await(stateOfVM("alone", v1.VM_UNPROTECTED, "a"))
	p.A.Await(stateOfVM("mail", v1.VM_UNPROTECTED, "a"))
	p.A.Await(stateOfVM("db", v1.VM_REDUNDANT, "b"))
	p.A.Await(func(s *v1.StatusResponse) bool { return !inMaintenance(s) && find(s, "off").State == v1.VM_OFF })
}

// TestMaintenanceThatWasEndedByHand: what somebody took back before the machine booted is not taken back again, whatever he ordered since.
func TestMaintenanceThatWasEndedByHand(t *testing.T) {
	daemontest.Virtual(t, testMaintenanceThatWasEndedByHand)
}

func testMaintenanceThatWasEndedByHand(t *testing.T) {
	p := daemontest.Start(t)
	for _, order := range [][]string{{"maintain", "--until-boot"}, {"resume", "a"}} {
		_, _, code := holdfast(t, p.A.Socket, order...)
		require.Zero(t, code)
	}
	_, _, code := holdfast(t, p.A.Socket, "maintain", "a")
	require.Zero(t, code)
	p.A.Boot = "next"
	p.A.Stop()
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	_, _, code = holdfast(t, p.A.Socket, "maintain", "--until-boot")
	require.Equal(t, exitRefused, code, "it is in maintenance still")
}

func TestMaintainUntilBootIsForThisMachine(t *testing.T) {
	daemontest.Virtual(t, testMaintainUntilBootIsForThisMachine)
}

func testMaintainUntilBootIsForThisMachine(t *testing.T) {
	p := daemontest.Start(t)
	_, errs, code := holdfast(t, p.A.Socket, "maintain", "b", "--until-boot")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "run it on b")
	_, errs, code = holdfast(t, p.A.Socket, "maintain")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "the name of one HOST")
}

func TestStartWarnsIfItUsesAHostInMaintenance(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "maintain", "a")
		require.NotContains(t, succeeds(t, g.A, "start", "db", "--dry-run"), "do not switch")
		succeeds(t, g.A, "maintain", "b")
		require.Contains(t, succeeds(t, g.A, "start", "db"), "do not switch a and b off")
	})
}
