package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

func TestMetricShowsWhatASecondaryHasLostWithoutAStatus(t *testing.T) {
	for name, lose := range map[string]func(*inmemory.Host){
		"a kernel or bridge": func(h *inmemory.Host) { h.Fail(inmemory.Preparing, 1<<20) },
		"its free memory": func(h *inmemory.Host) {
			h.Change(func(m *hypervisor.Machine) { m.Free, m.Balloons = 0, false })
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			const survives = `holdfast_pool_survives_host_loss{pool="plant"} `
			g := newDiskGuest(t, daemontest.Start(t), "ha")
			time.Sleep(time.Minute)
			require.Contains(t, metricsOf(g.W), survives+"1")

			lose(g.B.Host)
			time.Sleep(45 * time.Second)
			require.Contains(t, metricsOf(g.W), survives+"0")
		})
	}
}

func TestStoppedVMNeedsMemoryBesideThoseThatWouldFailOver(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Settings = "memory = 100\n"
		p.A.Protect("db", "ha")
		p.A.Protect("web", "ha")
		succeeds(t, p.A, "stop", "db")
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

		// A guest that the pool does not manage has taken so much that only one of the two fits.
		p.B.Host.Change(func(m *hypervisor.Machine) { m.Memory, m.Free, m.Balloons = 1<<30, 150<<20, false })
		time.Sleep(time.Minute)
		require.Equal(t, "If a fails now, db cannot be started: b could not boot it.", p.W.Status().Summary)

		succeeds(t, p.A, "stop", "web")
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	})
}
