package operate

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

func TestConfigRestartAppliesAllChanges(t *testing.T) {
	for _, level := range []string{"none", "restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := newDiskGuest(t, daemontest.Start(t), "ha")
			succeeds(t, g.A, "protect", "db", level)
			first := g.A.Host.Guest("db")
			require.Contains(t, succeeds(t, g.W, "config", "db", "--restart"), "no pending changes")
			succeeds(t, g.W, "config", "db", "memory=2M")
			require.Equal(t, []string{"memory from 1 to 2 MiB"}, find(g.W.Status(), "db").PendingChanges)
			change := []string{"config", "db", "vcpus=2", "--set-nic", "new,bridge=ward,vlan=30", "--add-disk", "xvdb=256K", "--restart"}
			require.Contains(t, succeeds(t, g.W, append(change, "--dry-run", "--timeout", "5m")...), "powered off if that takes more than 5 min")
			require.Same(t, first, g.A.Host.Guest("db"))

			require.Regexp(t, `add disk xvdb; memory from 1 to 2 MiB; vcpus .* on ward in VLAN 30\)\. db runs on a`, succeeds(t, g.W, change...))
			require.EqualValues(t, 2, createdMiB(t, g.A))
			require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.A))
			require.Equal(t, blocks{"\x00": 64}, g.readsDisk(g.A, "xvdb"))
			vm := find(g.W.Status(), "db")
			require.False(t, vm.ConfigPending || vm.Restarting)

			require.Contains(t, succeeds(t, g.W, "config", "db", "--set-nic", "0,vlan=none", "--restart"), "put NIC 0 on ward instead of ward in VLAN 30.")
			require.Contains(t, g.A.Host.Config("db"), vm.Nics[0].Mac)
			require.NotContains(t, g.A.Host.Config("db"), "vlan")
			if level == "ft" {
				awaitRedundantDB(g.A)
				require.Equal(t, g.A.Host.Config("db"), g.B.Host.Config("db"), "the twin")
			}
		})
	}
}

// restartingGuest returns a guest that the witness is restarting for more memory, and that takes five seconds to shut down.
func restartingGuest(t *testing.T) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.A.Host.Fail(inmemory.Ending, 1)
	succeeds(t, g.W, "config", "db", "memory=2M", "--restart", "--no-wait")
	g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_OFF && find(s, "db").Restarting })
	return g
}

func TestInterruptedRestartLeavesNoVMOff(t *testing.T) {
	for name, interrupt := range map[string]func(*diskGuest){
		"its member is lost":         func(g *diskGuest) { g.W.PowerOff() },
		"its daemon restarts":        func(g *diskGuest) { restart(g.W) },
		"the host's daemon restarts": func(g *diskGuest) { restart(g.A) },
		"all lose power": func(g *diskGuest) {
			all := []*daemontest.Member{g.W, g.A, g.B}
			for _, m := range all {
				m.PowerOff()
			}
			for _, m := range all {
				m.PowerOn()
			}
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := restartingGuest(t)
			interrupt(g)
			awaitGuestOn(g.A)
			require.EqualValues(t, 2, createdMiB(t, g.A))
			g.A.Await(func(s *v1.StatusResponse) bool { return !find(s, "db").Restarting })
		})
	}
}

func TestRestartFailsOverWithThePreviousConfiguration(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := restartingGuest(t)
		restart(g.W)
		g.A.PowerOff()
		awaitGuestOn(g.B)
		require.EqualValues(t, 1, createdMiB(t, g.B))
		awaitEvent(t, g.W, "was interrupted. It has its PREVIOUS configuration")

		require.Contains(t, isRefused(t, g.B, "config", "db", "--add-disk", "xvdb=1M", "--restart"), "a does not respond")
		succeeds(t, g.B, "config", "db", "--restart", "--when-ready")
		require.EqualValues(t, 2, createdMiB(t, g.B))
	})
}

func TestStopEndsARestart(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := restartingGuest(t)
		succeeds(t, g.B, "stop", "db")
		time.Sleep(time.Minute)
		require.Nil(t, g.A.Host.Guest("db"))
		awaitEvent(t, g.W, "has stopped db meanwhile")
		require.Contains(t, isRefused(t, g.B, "config", "db", "--restart"), "db is off")
	})
}

func TestRestartReportsAGuestThatWasDestroyed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.A.Host.Fail(inmemory.Ending, 1)
		require.Contains(t, succeeds(t, g.W, "config", "db", "vcpus=2", "--restart", "--timeout", "1s"), "did not shut down in time")
	})
}

func TestTypedChangesKeepAllElse(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		const custom = "on_watchdog = 'destroy' # ours\n"
		text := succeeds(t, g.A, "config", "db") + custom + "vif = [ 'mac=00:16:3e:00:00:07,model=rtl8139,mtu=9000,vlan=10p/20' ]\n"
		require.NoError(t, os.WriteFile(g.config, []byte(text), 0o600))
		succeeds(t, g.A, "config", "db", "--from", g.config)
		show := func() *v1.Configuration {
			return commandOf(t, g.A, &v1.DoRequest{Order: &v1.DoRequest_ShowConfig{ShowConfig: &v1.AboutVM{Vm: "db"}}}).Config
		}
		configure := func(change *v1.Configure) *v1.DoResponse {
			change.Vm = "db"
			return commandOf(t, g.A, &v1.DoRequest{Order: &v1.DoRequest_Configure{Configure: change}})
		}
		opened := show()
		answer := configure(&v1.Configure{
			Revision: opened.Revision, AddDisks: []*v1.NewDisk{{Bytes: 1 << 20}, {Bytes: 2 << 20}},
			SetNics: []*v1.NICChange{{Nic: "00:16:3E:00:00:07", Bridge: new("ward")}, {}},
		})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		next := show()
		require.Contains(t, next.Pending, custom)
		require.Regexp(t, `(?s)bridge=ward,mac=00:16:3e:00:00:07,model=rtl8139,mtu=9000,vlan=10p/20.*model=rtl8139`, next.Pending)
		require.Equal(t, "xvdc", next.Disks[2].Name)
		require.EqualValues(t, 2<<20, next.Disks[2].Bytes)

		require.Equal(t, "CHANGED", configure(&v1.Configure{Revision: opened.Revision, Discard: true}).Code, "a second administrator")
		for want, nic := range map[string]*v1.NICChange{
			"not the name of a bridge": {Nic: "0", Bridge: new("ward,script=other")},
			"no VLAN 4095":             {Vlan: new(uint32(4095))},
			`no NIC "7"`:               {Nic: "7"},
		} {
			require.Contains(t, configure(&v1.Configure{SetNics: []*v1.NICChange{nic}}).Text, want)
		}
		for _, flag := range []string{"--set-nic=0", "--set-nic=bridge=ward,vlan=3", "--set-nic=0,vlan=x", "--set-nic=0,mtu=1", "--timeout=1s"} {
			_, _, code := holdfast(t, g.A.Socket, "config", "db", flag)
			require.Equal(t, exitUsage, code, flag)
		}
		g.B.Host.Fail(inmemory.Preparing, 100)
		require.Contains(t, isRefused(t, g.A, "config", "db", "--set-nic", "0,bridge=missing", "--restart"), "b could not boot db")
		require.Equal(t, next.Revision, show().Revision)
	})
}
