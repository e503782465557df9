package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// createdMiB returns the memory of the newest domain of db that a host has created.
func createdMiB(t *testing.T, m *daemontest.Member) uint64 {
	t.Helper()
	c, err := xlcfg.Parse(m.Host.Config("db"))
	require.NoError(t, err)
	return c.MaxMemoryMiB()
}

func awaitRedundantDB(m *daemontest.Member) {
	m.Await(func(s *v1.StatusResponse) bool { return s.Redundant && find(s, "db").State == v1.VM_REDUNDANT })
}

func awaitGuestOn(m *daemontest.Member) {
	m.Await(func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.RunsOn == m.Name() && (v.State == v1.VM_ONE_COPY || v.State == v1.VM_REDUNDANT)
	})
}

func (g *diskGuest) readsDisk(on *daemontest.Member, name string) blocks {
	g.t.Helper()
	c, err := daemontest.DialDisk(on.Disk("db/" + name))
	require.NoError(g.t, err)
	defer c.Close()
	data := make([]byte, c.Size)
	require.NoError(g.t, c.Read(0, data))
	return countBlocks(data)
}

func (g *diskGuest) writesDisk(on *daemontest.Member, name, letter string) {
	g.t.Helper()
	c, err := daemontest.DialDisk(on.Disk("db/" + name))
	require.NoError(g.t, err)
	defer c.Close()
	require.NoError(g.t, c.Write(0, bytes.Repeat([]byte(letter), int(c.Size))))
	require.NoError(g.t, c.Flush())
}

// Until stop and start, each new domain is the old machine: a twin, one after a failover, and one after the guest's own reboot.
func TestConfigTakesEffectAtTheNextStart(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ft")
		preview, warning, _ := holdfast(t, g.W.Socket, "config", "db", "memory=2", "--dry-run")
		require.Contains(t, preview, "would get")
		require.Contains(t, warning, "memory=2 means 2 MiB. For 2 GiB, use memory=2G.")
		require.False(t, find(g.W.Status(), "db").ConfigPending)
		succeeds(t, g.W, "config", "db", "memory=2M")
		out := succeeds(t, g.W, "config", "db", "vcpus=2", "--add-nic", "bridge=ward")
		require.Regexp(t, `memory from 1 to 2 MiB; vcpus from 1 to 2; add NIC 0 \(00:16:3e:\S+ on ward\)`, out)
		require.Contains(t, out, "holdfast stop db, then holdfast start db")
		require.Contains(t, succeeds(t, g.W, "config", "db"), "memory = 1\n")
		pending := succeeds(t, g.W, "config", "db", "--pending")
		require.Contains(t, pending, "memory = 2\n")
		require.Contains(t, metricsOf(g.W), `holdfast_vm_config_pending{pool="plant",vm="db"} 1`)

		stillOld := func() {
			t.Helper()
			awaitRedundantDB(g.A)
			awaitRedundantDB(g.B)
			require.EqualValues(t, 1, createdMiB(t, g.A))
			require.EqualValues(t, 1, createdMiB(t, g.B))
		}
		restart(g.B, g.A)
		stillOld()
		succeeds(t, g.W, "migrate", "db", "--to", "b", "--when-ready")
		stillOld()
		g.B.PowerOff()
		awaitGuestOn(g.A)
		g.B.PowerOn()
		stillOld()
		rebooted := g.A.Host.Guest("db")
		rebooted.Reboot()
		require.Eventually(t, func() bool { d := g.A.Host.Guest("db"); return d != nil && d != rebooted }, time.Minute, 10*time.Millisecond)
		stillOld()

		g.A.Host.Fail(inmemory.Ending, 1) // it shuts down only when it is reminded, and start has to wait for that
		succeeds(t, g.W, "stop", "db", "--no-wait")
		g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_OFF })
		require.NotContains(t, succeeds(t, g.W, "start", "db"), "PREVIOUS")
		awaitRedundantDB(g.A)
		require.Equal(t, pending, g.A.Host.Config("db"))
		require.Equal(t, pending, g.B.Host.Config("db"), "the twin")
		require.False(t, find(g.A.Status(), "db").ConfigPending)
		awaitEvent(t, g.B, "db has its new configuration.")
		var last uint64
		counted(t, g.Pool, &last)
		g.A.PowerOff()
		awaitGuestOn(g.B)
		counted(t, g.Pool, &last)
		require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.B))
	})
}

func TestConfigAppliesIfThePrimaryIsLostAfterTheStop(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "config", "db", "memory=2")
		succeeds(t, g.A, "stop", "db")
		g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_OFF })
		g.A.PowerOff()
		g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && memberNamed(s, "a").State == v1.Member_SILENT })
		require.NotContains(t, succeeds(t, g.B, "start", "db"), "PREVIOUS")
		require.EqualValues(t, 2, createdMiB(t, g.B))

		g.A.PowerOn()
		awaitRedundantDB(g.B)
		succeeds(t, g.B, "migrate", "db", "--when-ready")
		require.EqualValues(t, 2, createdMiB(t, g.A))
	})
}

// A host that has not confirmed the stop may still run the old guest, so the VM starts as it was.
func TestConfigWaitsForASilentPrimary(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "config", "db", "memory=2")
		g.A.Host.Fail(inmemory.Ending, 1) // it takes its time
		succeeds(t, g.A, "stop", "db", "--no-wait")
		g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_OFF })
		g.A.PowerOff()
		g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && memberNamed(s, "a").State == v1.Member_SILENT })
		require.Contains(t, succeeds(t, g.B, "start", "db"), "PREVIOUS configuration, and the changes stay pending: a has not confirmed")
		require.EqualValues(t, 1, createdMiB(t, g.B))

		succeeds(t, g.B, "stop", "db")
		succeeds(t, g.B, "start", "db")
		require.EqualValues(t, 2, createdMiB(t, g.B), "its other host is not needed for that")
		g.A.PowerOn()
		awaitRedundantDB(g.B)
		succeeds(t, g.B, "migrate", "db", "--when-ready")
		require.EqualValues(t, 2, createdMiB(t, g.A))
	})
}

func TestStartNamesTheWayPastADeviceOnALostHost(t *testing.T) {
	for name, missed := range map[string]bool{"not missed yet": false, "missed": true} {
		t.Run(name, func(t *testing.T) {
			daemontest.Virtual(t, func(t *testing.T) {
				g := stoppedGuest(t, "ha")
				device := g.A.Image("more")
				g.fill(device, "M", diskBlocks)
				succeeds(t, g.A, "config", "db", "--add-disk", "xvdb="+device)
				const way = "holdfast config db --discard"
				require.Contains(t, isRefused(t, g.B, "start", "db"), way, "a answers")
				g.A.PowerOff()
				if missed {
					g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && memberNamed(s, "a").State == v1.Member_SILENT })
					time.Sleep(5 * time.Second)
				}
				require.Contains(t, succeeds(t, g.B, "start", "db"), way)
				succeeds(t, g.B, "config", "db", "--discard")
				require.False(t, find(g.B.Status(), "db").ConfigPending)
			})
		})
	}
}

func TestConfigAddsAndRemovesDisks(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		var resynced atomic.Int64
		p.B.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectExtentWrite && e.Count >= diskBlocks*blockBytes/(64<<10) { // behind the first disk
				resynced.Add(1)
			}
		}
		restart(p.B)
		g := newDiskGuest(t, p, "ha")
		cycle := func() string {
			t.Helper()
			succeeds(t, g.A, "stop", "db")
			out := succeeds(t, g.A, "start", "db")
			awaitRedundantDB(g.A)
			return out
		}
		succeeds(t, g.B, "config", "db", "--add-disk", "xvdb=1M", "--add-disk", "xvdc=512K")
		cycle()
		require.Zero(t, resynced.Load())
		require.Equal(t, blocks{"\x00": 256}, g.readsDisk(g.A, "xvdb"))
		g.writesDisk(g.A, "xvdb", "B")
		g.writesDisk(g.A, "xvdc", "C")

		_, errs, code := holdfast(t, g.A.Socket, "config", "db", "--remove-disk", "xvdb")
		require.Equal(t, exitUsage, code)
		require.Contains(t, errs, "--confirm db")
		require.Contains(t, succeeds(t, g.A, "config", "db", "--remove-disk", "xvdb", "--confirm", "db"), "will be kept on a in ")
		kept := regexp.MustCompile(`/\S+/xvdb-[0-9-]+`).FindAllString(cycle(), -1)
		require.Len(t, kept, 2)

		succeeds(t, g.A, "config", "db", "--add-disk", "xvdb=256K")
		cycle()
		require.Contains(t, g.A.Grow("db", "xvdc", 1<<20), "larger size")
		time.Sleep(15 * time.Second) // for a scrub, in virtual time
		awaitRedundantDB(g.A)
		require.NotContains(t, metricsOf(g.A), "holdfast_vm_wrong_data_total")
		g.A.PowerOff()
		awaitGuestOn(g.B)
		require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.B))
		require.Equal(t, blocks{"\x00": 64}, g.readsDisk(g.B, "xvdb"), "it is not the disk that had this name before")
		require.Equal(t, blocks{"C": 128, "\x00": 128}, g.readsDisk(g.B, "xvdc"))
		for _, file := range kept {
			require.Equal(t, blocks{"B": 256}, g.holds(file))
		}
	})
}

// The place of a removed disk is no obstacle to backups and recovery copies. With a recovery copy, only the disks cannot change.
func TestConfigWithBackupAndRecoveryCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		change := func(args ...string) {
			t.Helper()
			succeeds(t, g.A, append([]string{"config", "db", "--confirm", "db"}, args...)...)
			succeeds(t, g.A, "stop", "db")
			require.NotContains(t, succeeds(t, g.A, "start", "db"), "PREVIOUS")
			awaitRedundantDB(g.A)
		}
		change("--add-disk", "xvdb=256K", "--add-disk", "xvdc=256K")
		change("--remove-disk", "xvdb")
		g.writesDisk(g.A, "xvdc", "C")
		backup := filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, g.A, "backup", "db", backup)
		g.writesDisk(g.A, "xvdc", "X")
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "restore", "db", backup, "--confirm", "db")
		awaitRedundantDB(g.A)

		c := g.Join("c")
		hearsAll(c)
		succeeds(t, g.A, "recovery", "add", "db", "--on", "c", "--when-ready")
		require.Contains(t, isRefused(t, g.A, "config", "db", "--add-disk", "xvdd=1M"), "while it has a recovery copy")
		c.Host.Fail(inmemory.Preparing, 100)
		require.Contains(t, isRefused(t, g.A, "config", "db", "--add-nic", "bridge=ward"), "c could not boot db")
		c.Host.Fail(inmemory.Preparing, 0)
		change("memory=2")
		succeeds(t, g.A, "recovery", "test", "db", "--when-ready")
		require.EqualValues(t, 2, createdMiB(t, c))
		require.Equal(t, blocks{"C": 64}, g.readsDisk(g.A, "xvdc"))
	})
}

// A daemon dies when the pool has decided the switch, and before it has done anything about it.
func TestConfigSurvivesTheDeathOfADaemon(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"a", "b"} {
		daemontest.RunVirtual(t, victim, func(t *testing.T) {
			p := daemontest.Start(t)
			dying, decided, armed := map[string]*daemontest.Member{"a": p.A, "b": p.B}[victim], make(chan struct{}), atomic.Bool{}
			stall := sync.OnceFunc(func() { close(decided); time.Sleep(time.Second) })
			dying.Hooks.Effect = func(e *model.Effect) {
				if e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeDocument && e.Notice.VM != 0 && armed.Load() {
					stall()
				}
			}
			restart(dying)
			g := newDiskGuest(t, p, "ft")
			succeeds(t, g.A, "config", "db", "memory=2", "--add-disk", "xvdb=1M")
			succeeds(t, g.A, "stop", "db")
			armed.Store(true)
			succeeds(t, g.W, "start", "db", "--no-wait")
			<-decided
			restart(dying)
			awaitRedundantDB(g.A)
			require.EqualValues(t, 2, createdMiB(t, g.A))
			require.EqualValues(t, 2, createdMiB(t, g.B))
			require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.A))
			require.Equal(t, blocks{"\x00": 256}, g.readsDisk(g.A, "xvdb"))
		})
	}
}

func TestConfigRefusals(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ft")
		for want, args := range map[string]string{
			"for db, which would need 4133 MiB": "memory=4G",
			"checkpoints do not support":        "maxmem=2",
			"at most 128 vCPUs":                 "vcpus=200",
			`no option "brigde"`:                "--add-nic brigde=ward",
			"the MAC address of another one":    "--add-nic mac=00:16:3e:00:00:01 --add-nic mac=00:16:3e:00:00:01",
			"already has a disk of that name":   "--add-disk xvda=1M",
			"already has a drive xvda":          "--add-disk hda=1M",
			"can have 256 GiB in all":           "--add-disk xvdb=1T",
			"another disk of the VM is also":    "--add-disk xvdb=" + g.image,
			"The first disk, xvda,":             "--remove-disk xvda --confirm db",
		} {
			assert.Contains(t, isRefused(t, g.A, append([]string{"config", "db"}, strings.Fields(args)...)...), want)
		}
		g.B.Host.Change(func(m *hypervisor.Machine) { m.Free = 100 << 20 })
		require.Contains(t, isRefused(t, g.A, "config", "db", "memory=512"), "b has")
		g.B.Host.Fail(inmemory.Preparing, 100)
		require.Contains(t, isRefused(t, g.A, "config", "db", "--add-nic", "bridge=ward"), "b could not boot db")
		g.B.Host.Fail(inmemory.Preparing, 0)
		require.False(t, find(g.A.Status(), "db").ConfigPending)

		succeeds(t, g.A, "config", "db", "vcpus=2")
		require.Contains(t, succeeds(t, g.A, "config", "db", "--discard"), "were discarded")
		require.False(t, find(g.A.Status(), "db").ConfigPending)
	})
}

// At level ha nothing runs on the second host, but the memory for a failover is reserved there.
func TestConfigKeepsTheReservation(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ha")
		awaitRedundantDB(p.A)
		succeeds(t, p.A, "config", "db", "memory=512")
		succeeds(t, p.A, "set", "b", "memory=256M")
		require.Contains(t, isRefused(t, p.A, "config", "db", "memory=600"), "not enough memory")
		succeeds(t, p.A, "stop", "db")
		require.Regexp(t, "PREVIOUS configuration.*not enough memory", succeeds(t, p.A, "start", "db"))
	})
}

func TestConfigHidesSecretsFromOperators(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Settings = "vncpasswd = 'first-secret'\n"
		p.A.Protect("db", "ha")
		awaitRedundantDB(p.A)
		shown, file := succeeds(t, p.A, "config", "db"), filepath.Join(t.TempDir(), "db.cfg")
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(shown, "first-secret", "second-secret", 1)), 0o600))
		require.Contains(t, succeeds(t, p.A, "config", "db", "--from", file), "change vncpasswd")
		require.NotContains(t, succeeds(t, p.A, "events", "--all"), "secret")

		asOperator := func(r *v1.DoRequest) *v1.DoResponse {
			answer, err := p.A.Daemon.Operators().Do(t.Context(), api.Principal{Name: "ann", Role: api.Operator}, r)
			require.NoError(t, err)
			return answer
		}
		answer := asOperator(&v1.DoRequest{Order: &v1.DoRequest_ShowConfig{ShowConfig: &v1.AboutVM{Vm: "db"}}})
		require.Contains(t, answer.Config.Pending, "vncpasswd = (hidden)")
		require.NotContains(t, answer.String(), "secret")
		protectFrom := func(old, replacement string) string {
			protect := &v1.Protect{Vm: "db", Level: "restart", Config: strings.Replace(shown, old, replacement, 1)}
			return asOperator(&v1.DoRequest{DryRun: true, Order: &v1.DoRequest_Protect{Protect: protect}}).Text
		}
		require.Equal(t, protectFrom("", ""), protectFrom("first-secret", "another"), "the answer does not depend on the password")
		require.Contains(t, protectFrom("", ""), "configuration file was not read")
		require.Contains(t, protectFrom("vncpasswd", "vcpus = 7\nvncpasswd"), "differs in vcpus.")
		answer = asOperator(&v1.DoRequest{Order: &v1.DoRequest_Configure{Configure: &v1.Configure{Vm: "db", Vcpus: new(uint32(2))}}})
		require.Contains(t, answer.Text, "requires an administrator")
	})
}
