package operate

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/daemontest"
)

func requireCloneHas(t *testing.T, m *daemontest.Member, vm, letter string) {
	t.Helper()
	for disk, size := range twoDisks {
		requireGuestHas(t, m, vm+strings.TrimPrefix(disk, "db"), letter, size)
	}
}

func TestCloneOfAVMAndOfItsSnapshot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ft")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		overwrite(t, p.A, "B")
		agrees(t, p.W, 0, "clone", "db", "now", "--level", "ha")
		require.Equal(t, v1.VM_REDUNDANT, find(p.A.Status(), "now").State)
		overwrite(t, p.A, "C")
		requireCloneHas(t, p.A, "now", "B")

		succeeds(t, p.A, "stop", "now")
		succeeds(t, p.A, "clone", "now", "again")
		succeeds(t, p.A, "delete", "now", "--confirm", "now")
		requireCloneHas(t, p.A, "again", "B")

		for args, want := range map[string]string{
			"db again": "already in use", "nobody new": "has no VM nobody", "db new --snapshot frist": "first", "db ../new": "not valid",
		} {
			require.Contains(t, agrees(t, p.B, exitRefused, strings.Fields("clone "+args)...), want)
		}

		p.A.PowerOff()
		awaitSilent(p.W, "a")
		succeeds(t, p.W, "clone", "db", "then", "--snapshot", "first", "--when-ready")
		requireCloneHas(t, p.B, "then", "A")
	})
}

func TestRestoreUnderANewNameIsDisconnected(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder, g := acceptedFolder(t, t.TempDir()), createdGuest(t, "ha")
		succeeds(t, g.A, "backup", "db", folder+"/db.tar")
		allowRoot(folder, g.A)
		awaitDB(g.A, v1.VM_REDUNDANT)
		succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
		isDisconnected := func(vm string, args ...string) bool {
			succeeds(t, g.A, append([]string{"restore", vm, "--confirm", vm, "--level", "none"}, args...)...)
			disconnected := find(g.A.Status(), vm).Nics[0].Bridge == xlcfg.Disconnected
			succeeds(t, g.A, "stop", vm)
			succeeds(t, g.A, "delete", vm, "--confirm", vm)
			return disconnected
		}
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "delete", "db", "--confirm", "db")
		for _, source := range [][]string{{folder + "/db.tar"}, {"db.tar", "--from", "nas"}} {
			require.True(t, isDisconnected("copy", source...), source)
			require.False(t, isDisconnected("copy", append(source, "--connected")...), source)
			require.False(t, isDisconnected("db", source...), source)
			require.True(t, isDisconnected("db", append(source, "--disconnected")...), source)
		}
		require.False(t, isDisconnected("copy", folder+"/db.tar", "--bridge", "xenbr0"))
	})
}

func TestNICsOfAClone(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		nic := func(vm string) *v1.NIC { return find(g.A.Status(), vm).Nics[0] }
		require.Contains(t, succeeds(t, g.A, "clone", "db", "copy", "--connected", "--dry-run"), "static IP addresses of db")
		require.NotContains(t, succeeds(t, g.A, "clone", "db", "copy"), "second copy")
		require.NotEqual(t, nic("db").Mac, nic("copy").Mac)
		require.Equal(t, xlcfg.Disconnected, nic("copy").Bridge)
		succeeds(t, g.A, "config", "copy", "--set-nic", "0,bridge=xenbr0", "--restart")
		require.Equal(t, "xenbr0", nic("copy").Bridge)

		succeeds(t, g.A, "clone", "copy", "third", "--disconnected")
		require.Equal(t, "xenbr0", nic("third").FormerBridge)
		require.Contains(t, succeeds(t, g.A, "config", "third"), "NIC 0 was on the bridge xenbr0")
		succeeds(t, g.A, "config", "third", "--set-nic", "0,bridge=ward", "--set-nic", "0,bridge=hf-disconnected", "--restart")
		require.Equal(t, "ward", nic("third").FormerBridge)
		succeeds(t, g.A, "config", "third", "--set-nic", "0,bridge=ward", "--restart")
		require.NotContains(t, succeeds(t, g.A, "config", "third"), "disconnected")
	})
}

func TestInterruptedCloneLeavesNothing(t *testing.T) {
	for _, by := range []string{"cancel", "restart", "another VM of its name"} {
		daemontest.RunVirtual(t, by, func(t *testing.T) {
			g := createdGuest(t, "ha")
			before, files := importedFiles(t, g.A), hookFiles(g.A)
			restart(g.A)
			awaitDB(g.A, v1.VM_REDUNDANT)
			reached, resume := make(chan struct{}), make(chan struct{})
			hold := sync.OnceFunc(func() {
				close(reached)
				<-resume
			})
			files.opening.Store(new(func(path string) {
				if strings.Contains(path, "/copy-") {
					hold()
				}
			}))
			succeeds(t, g.A, "clone", "db", "copy", "--no-wait")
			<-reached
			require.Contains(t, isRefused(t, g.A, "clone", "db", "copy"), "is being created")
			switch by {
			case "cancel":
				time.AfterFunc(time.Second, func() { close(resume) }) // the command waits for the end
				succeeds(t, g.A, "cancel", awaitOperation(t, g.A, "clone_vm", v1.Operation_RUNNING).Id)
				awaitOperation(t, g.A, "clone_vm", v1.Operation_CANCELLED)
			case "restart":
				defer close(resume)
				restart(g.A)
			default:
				succeeds(t, g.B, "create", "copy", "--disk", "2M", "--memory", "64M", "--level", "none")
				close(resume)
				awaitOperation(t, g.A, "clone_vm", v1.Operation_REFUSED)
			}
			g.A.Await(func(*v1.StatusResponse) bool { return len(importedFiles(t, g.A)) == len(before) })
			require.NotEqual(t, "a", find(g.A.Status(), "copy").GetRunsOn())
		})
	}
}

func TestCloneOfADamagedSnapshotFails(t *testing.T) {
	onSmallPools(t, func(t *testing.T, p *daemontest.Pool) {
		require.NoError(t, fillGuest(p.A, "db", "B")) // or its copy would repair the snapshot
		damageSnapshot(t, p.A, p.B)
		require.Contains(t, isRefused(t, p.A, "clone", "db", "copy", "--snapshot", "A"), "is damaged")
		require.Len(t, p.A.Status().Vms, 1)
	})
}

func TestCloneAtARecoverySiteUsesItsBridges(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c", "--bridge", "xenbr0=br1")
		awaitRecovery(s.C, v1.Recovery_ON_TARGET)
		s.B.PowerOff()
		s.A.PowerOff()
		awaitRecovery(s.C, v1.Recovery_CUT_OFF)
		s.C.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
		succeeds(t, s.C, "declare-dead", "a", "--confirm", "a")
		succeeds(t, s.C, "recovery", "start", "db", "--confirm", "db")
		succeeds(t, s.C, "clone", "db", "copy", "--connected", "--when-ready")
		require.Equal(t, "br1", find(s.C.Status(), "copy").Nics[0].Bridge)
	})
}
