package operate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

func TestGrantTableGrowsWithTheDevices(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const larger = "max_grant_frames = 128"
		g := createdGuest(t, "ft")
		runXen := func(version string, hosts ...*daemontest.Member) {
			for _, m := range hosts {
				m.Host.Change(func(machine *hypervisor.Machine) { machine.Xen, machine.CPUs = version, 16 })
			}
			time.Sleep(10 * time.Minute) // virtual time, in which the hosts describe themselves again
		}
		succeeds(t, g.A, append([]string{"config", "db", "vcpus=8"}, slices.Repeat([]string{"--add-nic", "bridge=xenbr0"}, 7)...)...)
		require.NotContains(t, succeeds(t, g.A, "config", "db", "--pending"), "max_grant_frames", "Xen 4.17 could not boot that")

		runXen("4.20.4", g.A, g.B)
		succeeds(t, g.A, "config", "db", "memory=128M")
		require.NotContains(t, succeeds(t, g.A, "config", "db", "--pending"), "max_grant_frames", "that needs no grants")
		require.Contains(t, succeeds(t, g.A, "config", "db", "vcpus=8"), "change max_grant_frames")
		succeeds(t, g.A, "migrate", "db")
		awaitRedundantDB(g.A)
		for _, m := range []*daemontest.Member{g.A, g.B} {
			require.NotContains(t, m.Host.Config("db"), "max_grant_frames", "the running guest and its twin keep their table")
		}

		succeeds(t, g.A, "config", "db", "--restart")
		awaitRedundantDB(g.A)
		for _, m := range []*daemontest.Member{g.A, g.B} {
			require.Contains(t, m.Host.Config("db"), larger)
		}

		create := []string{"create", "web", "--disk", "2M", "--memory", "64M", "--vcpus", "8", "--level", "ha"}
		succeeds(t, g.A, append(create, slices.Repeat([]string{"--bridge", "xenbr0"}, 8)...)...)
		require.Contains(t, succeeds(t, g.A, "config", "web"), larger)
	})
}
