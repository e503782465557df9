package operate

import (
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

const forcedOffNote = "db did not shut down in time and was powered off."

// workThatShutsDown has the commands that shut db down on a, each with the command that its to-do offers.
var workThatShutsDown = map[string]string{
	"stop db":                              "stop db --timeout 0",
	"config db vcpus=2 --restart":          "reboot db --hard",
	"migrate db --shutdown":                "reboot db --hard",
	"snapshot revert db good --confirm db": "reboot db --hard",
}

// TestPlannedWorkWaitsForAGuestThatDoesNotShutDown: only an operator cuts its power, and the work then goes on and says so.
func TestPlannedWorkWaitsForAGuestThatDoesNotShutDown(t *testing.T) {
	t.Parallel()
	for command, remedy := range workThatShutsDown {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			g := newPatchedGuest(t, "ha")
			guest := g.A.Host.Guest("db")
			g.A.Host.Fail(inmemory.Ending, math.MaxInt)
			said, code := run(t.Context(), io.Discard, g.W.Socket, strings.Fields(command)...)
			require.Equal(t, exitUnfinished, code, said)
			require.Contains(t, said, "holdfast "+remedy)
			time.Sleep(2 * time.Minute)
			require.Same(t, guest, g.A.Host.Guest("db"))
			require.Equal(t, "holdfast "+remedy, g.W.AwaitToDo("SHUTDOWN_OVERDUE", "db", "a").Command)

			succeeds(t, g.W, strings.Fields(remedy)...)
			awaitEvent(t, g.A, "was powered off, as in a power cut")
			g.W.Await(func(s *v1.StatusResponse) bool {
				db := find(s, "db")
				return len(s.ToDoItems) == 0 && (db.ForcedOff || db.State == v1.VM_REDUNDANT)
			})
			require.Equal(t, command == "stop db", find(g.W.Status(), "db").State == v1.VM_OFF)
			time.Sleep(10 * time.Second)
			require.Contains(t, succeeds(t, g.W, "operations", "--json"), "did not shut down in time")
		})
	}
}

func TestPlannedWorkSaysThatItHasPoweredAGuestOff(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"config db vcpus=2 --restart", "migrate db", "maintain a"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			p := daemontest.Start(t)
			protectOnA(p, "db", "ha", growsMemory)
			succeeds(t, p.W, "set", "db", "shutdown-timeout=10s")
			p.A.Host.Fail(inmemory.Ending, math.MaxInt)
			require.Equal(t, 1, strings.Count(succeeds(t, p.W, strings.Fields(command)...), forcedOffNote))
		})
	}
}

func TestSlowGuestKeepsItsPower(t *testing.T) {
	t.Parallel()
	for _, commands := range []string{"stop db", "stop db --no-wait; start db", "maintain a"} {
		daemontest.RunVirtual(t, commands, func(t *testing.T) {
			p := daemontest.Start(t)
			protectOnA(p, "db", "ha", growsMemory)
			p.A.Host.Fail(inmemory.Ending, 20) // it is asked every 5 s
			for command := range strings.SplitSeq(commands, ";") {
				succeeds(t, p.W, strings.Fields(command)...)
				time.Sleep(time.Second)
			}
			require.Zero(t, p.A.Host.Failing(inmemory.Ending))
			require.NotContains(t, succeeds(t, p.A, "events"), "powered off")
		})
	}
}

// TestHostThatGoesOffEndsAnOverdueShutdown: neither systemd nor a battery waits for a stop that has no deadline.
func TestHostThatGoesOffEndsAnOverdueShutdown(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"maintain --until-boot", "power-down --confirm plant --no-wait"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			s := startSite(t)
			s.A.Host.Fail(inmemory.Ending, math.MaxInt)
			s.must("stop", "web", "--no-wait")
			time.Sleep(2 * time.Minute)
			s.A.AwaitToDo("SHUTDOWN_OVERDUE", "web", "a")
			began := time.Now()
			s.must(strings.Fields(command)...)
			time.Sleep(70*time.Second - time.Since(began))
			require.True(t, find(s.A.Status(), "web").ForcedOff)
			require.Less(t, time.Since(began), 2*time.Minute)
		})
	}
}
