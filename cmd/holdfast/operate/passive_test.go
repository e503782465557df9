package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func startPassive(t *testing.T, m *daemontest.Member) {
	m.Stop()
	m.Host.HangToolstack(true)
	m.Hooks.Effect = func(e *model.Effect) {
		sendsReport := e.Kind == model.EffectSend && e.Message.Kind == model.MsgReport
		if sendsReport || e.Kind == model.EffectOpen || e.Kind == model.EffectStart || e.Kind == model.EffectLetGo {
			t.Errorf("a passive host has the effect %v", e.Kind)
		}
	}
	m.Start()
}

func endPassive(t *testing.T, m *daemontest.Member) {
	m.Host.HangToolstack(false)
	require.ErrorContains(t, m.Ended(), "the toolstack answers again")
	m.Hooks.Effect = nil
	m.Start()
}

func passiveAtEachLevel(t *testing.T, test func(t *testing.T, level string)) {
	for _, level := range []string{"restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) { test(t, level) })
	}
}

func TestPassiveSecondaryVotesAndReports(t *testing.T) {
	passiveAtEachLevel(t, func(t *testing.T, level string) {
		g := createdGuest(t, level)
		g.W.Stop()
		startPassive(t, g.B)
		g.A.AwaitToDo("TOOLSTACK_FAILED", "", "b")
		g.B.AwaitToDo("TOOLSTACK_FAILED", "", "b")
		g.writes(g.A, "B", 1)
		g.A.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
		require.Contains(t, isRefused(t, g.B, "stop", "db"), "only votes")
		time.Sleep(time.Minute)
		require.Equal(t, "resync waits for the toolstack on b", find(g.A.Status(), "db").Note)

		endPassive(t, g.B)
		g.W.Start()
		awaitRedundantOn(g.Pool, "db", "a")
	})
}

func TestPassiveSecondaryDoesNotHoldUpAStart(t *testing.T) {
	passiveAtEachLevel(t, func(t *testing.T, level string) {
		g := createdGuest(t, level)
		succeeds(t, g.A, "stop", "db")
		startPassive(t, g.B)
		g.A.AwaitToDo("TOOLSTACK_FAILED", "", "b")
		succeeds(t, g.A, "start", "db", "--no-wait")
		g.A.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
		g.writes(g.A, "B", 1)
	})
}

func TestPassivePrimaryKeepsItsGuest(t *testing.T) {
	passiveAtEachLevel(t, func(t *testing.T, level string) {
		g := createdGuest(t, level)
		guest := g.A.Host.Guest("db")
		g.B.Stop()
		g.A.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
		startPassive(t, g.A)
		g.B.Start()
		g.W.AwaitToDo("TOOLSTACK_FAILED", "", "a")
		time.Sleep(time.Minute)
		require.Equal(t, "waits for the toolstack on a", find(g.W.Status(), "db").Note)

		endPassive(t, g.A)
		awaitRedundantOn(g.Pool, "db", "a")
		require.Same(t, guest, g.A.Host.Guest("db"))
	})
}

func TestPassivePrimaryLetsItsVMFailOver(t *testing.T) {
	passiveAtEachLevel(t, func(t *testing.T, level string) {
		g := createdGuest(t, level)
		startPassive(t, g.A)
		g.W.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		endPassive(t, g.A)
		awaitRedundantOn(g.Pool, "db", "b")
	})
}

func TestPassivePrimaryGivesWayForAStart(t *testing.T) {
	passiveAtEachLevel(t, func(t *testing.T, level string) {
		g := createdGuest(t, level)
		succeeds(t, g.A, "stop", "db")
		startPassive(t, g.A)
		g.W.AwaitToDo("TOOLSTACK_FAILED", "", "a")
		succeeds(t, g.W, "start", "db", "--no-wait")
		time.Sleep(20 * time.Second)
		require.ErrorContains(t, g.A.Ended(), "to let its VMs fail over")
		g.A.Start()
		g.W.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
	})
}
