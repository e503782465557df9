package guest

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/health"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/guestnet"
	"holdfast/xen/vm/volume"
)

// A host that was away when a VM was forgotten, and never hears more of it than that, stops carrying its traffic. What it carries for
// another VM, which has the number by now, goes on.
func TestForgottenGuestIsCarriedNoLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, machine := nodetest.Open(t), (&memory.Network{}).NewHost()
		h := NewHost(Config{
			Node: n, Hypervisor: machine, Network: guestnet.Of(machine), Peers: new(guestnet.Peers), Budget: budget.New(1 << 20),
			Volumes: volume.NewStore(volume.Config{Node: n, State: t.TempDir()}), Health: health.NewMonitor(n.Self(), 1),
		})
		db := hypervisor.Definition{Name: "db"}
		require.NoError(t, machine.Carry(db, hypervisor.Tunnel{VM: 7}))
		h.add(7, db).since = 3
		h.forget(7, 2)
		synctest.Wait()
		require.True(t, machine.Carries("db"))
		delete(h.vms, 7)
		h.forget(7, 2)
		synctest.Wait()
		require.False(t, machine.Carries("db"))
	})
}
