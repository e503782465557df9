package daemon_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// startHA returns a pool with a redundant ha VM on a, which has a disk.
func startHA(t *testing.T) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 8<<20)
	awaitOn(p, "a")
	return p
}

func awaitOn(p *daemontest.Pool, host string) {
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 && s.Vms[0].RunsOn == host })
}

func moveBy(t *testing.T, p *daemontest.Pool, how model.Move) model.Code {
	answer, err := p.W.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandMigrate, VM: 1, Move: how})
	require.NoError(t, err)
	return answer.Code
}

func remembered(t *testing.T, m *daemontest.Member) []hypervisor.Remembered {
	all, err := m.Host.Remembered()
	require.NoError(t, err)
	return all
}

// TestLiveMigration: an attempt that fails leaves the guest where it is, and nothing behind on the target. The next one moves it.
func TestLiveMigration(t *testing.T) { daemontest.Virtual(t, testLiveMigration) }

func testLiveMigration(t *testing.T) {
	p := startHA(t)
	before, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)

	p.A.Host.Fail(memory.Balking, 1)
	require.Equal(t, model.CodeFailed, moveBy(t, p, model.MoveLive))
	require.Eventually(t, func() bool { return len(remembered(t, p.B)) == 0 }, 20*time.Second, 100*time.Millisecond)
	awaitOn(p, "a")

	require.Equal(t, model.CodeNone, moveBy(t, p, model.MoveLive))
	awaitOn(p, "b")
	after, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	require.Greater(t, after, before)
	require.Equal(t, "ha", p.W.Status().Vms[0].Level)
	require.Empty(t, remembered(t, p.A))
	require.Empty(t, p.Network.Complaints())
}

// TestShutdownForMoveSurvivesRestart: a guest that powers off for a move while its daemon is away does not leave the VM off.
func TestShutdownForMoveSurvivesRestart(t *testing.T) {
	daemontest.Virtual(t, testShutdownForMoveSurvivesRestart)
}

func testShutdownForMoveSurvivesRestart(t *testing.T) {
	p := startHA(t)
	p.A.Host.Fail(memory.Ending, 1)
	asked := p.A.Daemon
	go func() {
		_, _ = asked.Ask(t.Context(), model.Command{Kind: model.CommandMigrate, VM: 1, Move: model.MoveShutdown})
	}()
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Ending) == 0 }, 20*time.Second, 10*time.Millisecond)
	p.A.Stop()
	old := remembered(t, p.A)[0].Domain
	require.NoError(t, old.PowerOff())
	p.A.Start()
	require.Eventually(t, func() bool {
		all := remembered(t, p.A)
		return len(all) == 1 && all[0].Domain != old
	}, 20*time.Second, 10*time.Millisecond)
	awaitOn(p, "a")
}
