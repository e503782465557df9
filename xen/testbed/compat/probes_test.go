package compat

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/testbed/bridged"
	"holdfast/xen/testbed/netns"
)

// This runs after the init of member_features_test.go, and only in today's members.
func init() {
	others := addFeatures
	addFeatures = func(cfg *daemon.Config, s *setup) {
		others(cfg, s)
		if host, isHost := cfg.Hypervisor.(*sanHost); isHost && bridged.Inside() {
			cfg.Hypervisor = bridged.NewHost(host.Host, cfg.Engine.ID)
		}
	}
}

// TestProbesWithAReleasedPartner has a host with real bridges, whose partner has none, and so sends no probes.
func TestProbesWithAReleasedPartner(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	if !bridged.Inside() {
		bridged.Rerun(t, "-test.run=^"+t.Name()+"$")
		return
	}
	p := newPool(t, today, released, released)
	p.found()
	p.a.protect("db0", "ha", 1)
	p.a.protect("mail1", "ft", 1)
	p.requireCalm()

	// The upgrade shows that the probes are real: only they notice a switch port that keeps its carrier.
	p.b.restartAs(today)
	p.awaitRedundant(2)
	netns.Sh(t, "ip link set to2-0 nomaster")
	p.a.awaitToDo("probes to or from b are lost")
	netns.Sh(t, "ip link set to2-0 master switch0")
	p.awaitRedundant(2)

	// After the downgrade, probes that used to arrive stay away.
	p.b.restartAs(released)
	p.requireCalm()

	netns.Sh(t, "ip link set to1-0 down")
	p.a.await("a lost carrier to be bypassed", func(*v1.StatusResponse) bool { return p.a.eventKinds()["redirected"] })
}

func (m *process) restartAs(program string) {
	m.kill()
	m.program = program
	m.start()
}

// requireCalm watches the pool for three times as long as a verdict on lost probes takes.
func (p *pool) requireCalm() {
	p.awaitRedundant(2)
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		for _, m := range p.members() {
			status := m.status()
			require.True(p.t, status.Redundant, "%v", status)
			require.NotContains(p.t, status.String(), "GUEST_NETWORK_DOWN")
		}
	}
	p.a.awaitRunning(v1.VM_REDUNDANT)
	for _, m := range p.members() {
		kinds := m.eventKinds()
		for _, action := range []string{"redirected", "migrating", "moving", "promoted", "failed-over", "rebooted"} {
			require.NotContains(p.t, kinds, action, m.Name)
		}
	}
}

func (m *process) eventKinds() map[string]bool {
	history, err := api.Dial(m.socket()).Events(m.t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(m.t, err)
	kinds := map[string]bool{}
	for _, e := range history.Msg.Events {
		kinds[e.Kind] = true
	}
	return kinds
}
