package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/sim/guest"
)

// calmPool is a pool of two hosts and a witness that has worked undisturbed for ten seconds, with a VM on it.
func calmPool(t *testing.T) *World {
	t.Helper()
	w, err := New(Options{Seed: 1, Hosts: []string{"a", "b"}, Witness: "w", VMs: []VM{{Name: "db", Level: model.LevelHA, Service: guest.Log, Home: "a", Second: "b"}}})
	require.NoError(t, err)
	w.Run(model.Time(10 * time.Second))
	require.True(t, w.Redundant(1))
	require.Empty(t, w.Violations())
	return w
}

// alarmed checks that the monitor has said so, as a violation of R9 and nothing else, if something is wrong.
func alarmed(t *testing.T, w *World, wrong bool, text string) {
	t.Helper()
	if !wrong {
		require.Empty(t, w.Violations())
		return
	}
	require.Len(t, w.Violations(), 1)
	require.Equal(t, "R9", w.Violations()[0].Rule)
	require.Contains(t, w.Violations()[0].Text, text)
}

// A member that uses what it knows to be out of service is a violation.
func TestRetiredIsUsed(t *testing.T) {
	for name, c := range map[string]struct {
		part pool.Change
		used model.Effect
		text string
	}{
		"copy":  {pool.Change{Component: model.ComponentDisk, Node: 2, VM: 1}, model.Effect{Kind: model.EffectOpen, VM: 1}, "opens the copy of db"},
		"word":  {pool.Change{Component: model.ComponentVM, VM: 1}, model.Effect{Kind: model.EffectSend, VM: 1, Message: model.Message{Kind: model.MsgReport, VM: 1}}, "says that nothing runs the guest of db"},
		"guest": {pool.Change{Component: model.ComponentVM, VM: 1}, model.Effect{Kind: model.EffectStart, VM: 1}, "runs the guest of db"},
	} {
		t.Run(name, func(t *testing.T) {
			w := calmPool(t)
			m := w.nodes[2]
			if c.used.Kind == model.EffectSend {
				m = w.nodes[1] // the primary
			}
			w.monitor.stepped(m, []model.Effect{c.used})
			require.Empty(t, w.Violations(), "it is in service")
			rule := pool.Change{Kind: pool.KindRepair, Component: c.part.Component, Node: c.part.Node, VM: c.part.VM}
			w.StateRule(model.Command{Component: rule.Component, Node: rule.Node, VM: rule.VM, Repair: model.Repair{Mode: model.RepairNever}})
			w.Run(w.now.Add(time.Second))
			if w.CrashVM(1); rule.Component == model.ComponentDisk {
				w.Disk(2, 1).FailWrites = -1
			}
			w.Run(w.now.Add(5 * time.Second))
			require.True(t, m.node.Pool().Retired(pool.Part{Component: rule.Component, Node: rule.Node, VM: rule.VM}))
			require.Empty(t, w.Violations())
			w.monitor.stepped(m, []model.Effect{c.used})
			alarmed(t, w, true, c.text)
		})
	}
}
