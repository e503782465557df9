package backend

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/sim/disk"
	"holdfast/xen/testbed/storage"
)

// The order during the hang makes every member append to its journal.
const hungHostScript = `scenario hung-host
purpose "Calls into a host hang, and nobody takes it for dead."

host a
host b
witness w
vm db level ft service log on a
vm web level ha service log on a
clients db count 4 rate 100/s keys 8
clients web count 4 rate 100/s keys 8

at 1100ms mtbf vm web always
run 4s

expect promotions(db) = 0
expect restarts(db) = 0
expect restarts(web) = 0
expect resets(db) = 0
expect resets(web) = 0
expect converged within 10s
`

// onBegin is a pool with faults that scripts have no word for.
type onBegin struct {
	*pool
	schedule func()
}

func (p onBegin) Begin(onStage func(model.VMID, sim.Stage, model.NodeID)) {
	p.pool.Begin(onStage)
	p.schedule()
}

// TestHungHostKeepsSendingHeartbeats shows that the loop waits for no hypervisor, NIC or disk.
func TestHungHostKeepsSendingHeartbeats(t *testing.T) {
	s, err := script.Parse("hung-host.hfs", hungHostScript)
	require.NoError(t, err)
	hangs := map[string]func(m *member, on bool){
		"hypervisor and NICs": func(m *member, on bool) { m.machine.HangCalls(on) },
		"journal": func(m *member, on bool) {
			m.machine.Storage.Change(storage.System, func(h *disk.Health) { h.Hang = on })
		},
	}
	for what, hang := range hangs {
		for _, host := range []string{"a", "b"} {
			t.Run(what+" of "+host, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { runHungHost(t, s, host, hang) })
			})
		}
	}
}

func runHungHost(t *testing.T, s *script.Script, host string, hang func(*member, bool)) {
	opt := scenarios.Options{Seed: *seed}
	p := newPool(s, opt, t.TempDir())
	defer p.close()
	suspectAfter := s.Value(script.SettingSuspectAfter)
	var began model.Time
	status := make(chan error, 1)
	result, err := scenarios.Drive(t.Context(), s, onBegin{p, func() {
		m := p.memberNamed(host)
		began = p.Now()
		p.after(time.Second, func() { hang(m, true) })
		p.after(time.Second+suspectAfter, func() {
			operators := m.process.daemon.Operators()
			p.goroutines.Go(func() {
				ctx, cancel := context.WithTimeout(p.ctx, suspectAfter)
				defer cancel()
				_, err := operators.Status(ctx)
				status <- err
			})
		})
		p.after(time.Second+3*suspectAfter, func() {
			require.Len(t, status, 1, "the status has to be there before the hang ends")
			hang(m, false)
		})
	}}, opt)
	require.NoError(t, err)
	require.NoError(t, <-status)
	require.Equal(t, reports.Pass, result.Outcome, "%v", result.Failures)
	require.Empty(t, slices.DeleteFunc(p.observer.allNotices(), func(n sim.Notice) bool {
		return n.At < began || n.Kind != model.NoticeSuspected
	}))
}
