package conformance_test

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/sim"
	"holdfast/sim/guest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/conformance"
	"holdfast/xen/testbed/machine"
	"holdfast/xen/testbed/memory"
)

func TestMemory(t *testing.T) {
	conformance.Run(t, func(t *testing.T, check func(*testing.T, conformance.Subject)) {
		synctest.Test(t, func(t *testing.T) {
			h := (&memory.Network{}).NewHost()
			check(t, conformance.Subject{Open: func() (hypervisor.Hypervisor, error) { return h, nil }, Guest: hypervisor.Definition{Name: "db"}})
		})
	})
}

func TestMachine(t *testing.T) {
	conformance.Run(t, func(t *testing.T, check func(*testing.T, conformance.Subject)) {
		synctest.Test(t, func(t *testing.T) {
			lan := machine.NewLAN(1, func(_, _ netip.Addr) bool { return true })
			defer func() { require.NoError(t, lan.Close()) }()
			require.NoError(t, lan.AddVM(sim.VM{Name: "db", Service: guest.Registers, Keys: 8}))
			m, err := lan.NewMachine("a", t.TempDir())
			require.NoError(t, err)
			check(t, conformance.Subject{
				Open:   func() (hypervisor.Hypervisor, error) { return m.StartProcess().Hypervisor(), nil },
				Guest:  hypervisor.Definition{Name: "db"},
				Booted: func() bool { time.Sleep(2 * time.Second); return true }, // its boot takes a fixed, virtual time

				ForgetsStops: true,
			})
		})
	})
}
