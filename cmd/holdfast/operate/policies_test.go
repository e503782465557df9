package operate

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

func savedAs(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func setFree(m *daemontest.Member, mib uint64) {
	m.Host.Change(func(h *hypervisor.Machine) { h.Memory, h.Free = 8<<30, mib<<20 })
}

func awaitRedundant(m *daemontest.Member, vms int) {
	m.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == vms && s.Redundant })
}

func awaitCapacity(m *daemontest.Member, member int, mib uint64) {
	m.Await(func(s *v1.StatusResponse) bool { return s.Members[member].CapacityBytes == mib<<20 })
}

func TestMemoryIsReservedForFailover(t *testing.T) {
	daemontest.Virtual(t, testMemoryIsReservedForFailover)
}

func testMemoryIsReservedForFailover(t *testing.T) {
	p := daemontest.Start(t)
	protect := func(vm string) []string { // a running guest, whose domain takes 1024 MiB
		require.NoError(t, p.A.Host.Start(vm))
		return []string{"protect", vm, "ha", "--from", savedAs(t, "cfg", "name = '"+vm+"'\nmemory = 1012\n")}
	}
	setFree(p.A, 100)
	setFree(p.B, 1500)
	succeeds(t, p.A, protect("db")...)
	awaitCapacity(p.W, 0, 1124)
	require.Contains(t, succeeds(t, p.W, "policies"), "# b: 1024 of 1500 MiB used or reserved")

	mail := protect("mail")
	const lacking = "host b: 1024 of 1500 MiB used or reserved, 1024 needed"
	require.Contains(t, isRefused(t, p.A, mail...), lacking)
	require.Contains(t, isRefused(t, p.A, append(mail, "--dry-run")...), lacking)
	require.Contains(t, isRefused(t, p.W, "place", "web", "ha", "--memory", "1012"), lacking)
	require.Contains(t, succeeds(t, p.W, "place", "web", "ha", "--memory", "64"), "web fits best on a, with its second copy on b.")

	succeeds(t, p.A, "set", "b", "memory=1050MiB")
	require.Contains(t, isRefused(t, p.A, "config", "db", "memory=1090"), "host b: 1024 of 1050 MiB used or reserved, 79 more needed")
	succeeds(t, p.A, "set", "b", "memory=2GiB")
	succeeds(t, p.A, mail...)
	require.Contains(t, succeeds(t, p.B, "set", "b", "memory=default"), "b lacks 548 MiB of memory")
	require.Len(t, p.B.Status().BrokenRules, 1)

	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool {
		return !slices.ContainsFunc(s.Vms, func(v *v1.VM) bool { return v.RunsOn != "b" || v.State != v1.VM_ONE_COPY })
	})
}

func TestHostsPublishTheirCapacities(t *testing.T) {
	daemontest.Virtual(t, testHostsPublishTheirCapacities)
}

func testHostsPublishTheirCapacities(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	setFree(p.A, 1000)
	setFree(p.B, 2000)
	restart(p.A)
	time.Sleep(6 * time.Second)

	var writes atomic.Int32
	p.B.Hooks.Effect = func(e *model.Effect) {
		if e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeDocument {
			writes.Add(1)
		}
	}
	restart(p.B)
	awaitCapacity(p.B, 0, 1006)
	awaitCapacity(p.B, 1, 2000)
	require.EqualValues(t, 6<<20, p.B.Status().Members[1].CommittedBytes)

	time.Sleep(6 * time.Second)
	before := writes.Load()
	for _, free := range []uint64{2010, 1990, 1000, 2000} { // Xen's own use varies, and a domain that ends is freed late
		setFree(p.B, free)
		succeeds(t, p.W, "place", "web", "ha", "--memory", "64")
		time.Sleep(time.Second)
	}
	time.Sleep(11 * time.Second)
	require.Equal(t, before, writes.Load())

	setFree(p.B, 1000) // an unprotected guest
	awaitCapacity(p.B, 1, 1000)
}

func TestHostThatLacksSomethingIsNotChosen(t *testing.T) {
	daemontest.Virtual(t, testHostThatLacksSomethingIsNotChosen)
}

func testHostThatLacksSomethingIsNotChosen(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	p.Join("d")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 5 && len(s.ToDo) == 0 })
	c.Host.Fail(inmemory.Preparing, math.MaxInt)
	p.A.Protect("db", "ha")
	p.A.Protect("mail", "ha")
	awaitRedundant(p.A, 2)
	require.Equal(t, []string{"b", "d"}, []string{p.A.Status().Vms[0].OtherCopy, p.A.Status().Vms[1].OtherCopy})

	time.Sleep(2 * time.Second)
	succeeds(t, p.A, "leave", "b")
	awaitRedundant(p.A, 2)
	require.Equal(t, "d", p.A.Status().Vms[0].OtherCopy, "c has fewer copies, but could not boot db")

	c.Host.Fail(inmemory.Preparing, 0)
	succeeds(t, p.A, "move-copy", "db", "--from", "d", "--to", "c")
}

func TestGroupsAndApart(t *testing.T) { daemontest.Virtual(t, testGroupsAndApart) }

func testGroupsAndApart(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	p.A.Protect("app", "restart")
	awaitRedundant(p.B, 2)
	require.Equal(t, "# No policies are set.\n", succeeds(t, p.B, "policies"))
	succeeds(t, p.B, "set", "db", "group=clinic", "repair=never", "latency-target=5ms")
	require.EqualValues(t, 5, p.B.Status().Vms[0].LatencyTargetMs)
	require.Equal(t, "clinic now has level=ha.\n", succeeds(t, p.B, "set", "clinic", "level=ha"))
	require.Contains(t, succeeds(t, p.B, "set", "app", "group=clinic", "--dry-run"), "~ vm app: level = ha (was restart)")
	succeeds(t, p.B, "set", "app", "group=clinic")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].Level == "ha" && s.Vms[1].Level == "ha" })

	for line, want := range map[string]string{
		"protect db ft":        "db is in group clinic, which has level ha",
		"set clinc level=ft":   "Did you mean clinic?",
		"set db site=north":    "site is a setting of a host, not of a VM",
		"set db start-order=0": "use a number from 1 to 1000",
		"set db group=a":       "no group can have that name",
		"set w memory=1G":      "w is the witness",
		"apart db db":          "db is named twice",
		"apart db dbb":         "The pool has no VM dbb",
	} {
		require.Contains(t, isRefused(t, p.B, strings.Fields(line)...), want)
	}

	require.Contains(t, succeeds(t, p.B, "apart", "db", "app"), "db and app must be kept apart, but both are on a")
	require.Contains(t, succeeds(t, p.B, "status"), "to do: db and app must be kept apart")
	succeeds(t, p.B, "apart", "app", "db", "--remove")
	require.Empty(t, p.B.Status().BrokenRules)

	for _, line := range []string{"set a site=north", "set b site=south", "set clinic second=other-site", "set w site=west"} {
		require.NotContains(t, succeeds(t, p.B, strings.Fields(line)...), "Note")
	}
	require.Contains(t, succeeds(t, p.B, "set", "w", "site=south"), "the witness w shares site south with a host of a split pair")

	asOperator := func(r *v1.DoRequest) string {
		answer, err := p.B.Daemon.Operators().Do(t.Context(), api.Principal{Name: "ann", Role: api.Operator}, r)
		require.NoError(t, err)
		return answer.Text
	}
	require.Contains(t, asOperator(&v1.DoRequest{Order: &v1.DoRequest_Apply{Apply: &v1.Apply{File: "#"}}}), "requires an administrator")
	set := &v1.Set{Name: "a", Policy: map[string]string{"memory": "1T"}}
	require.Contains(t, asOperator(&v1.DoRequest{Order: &v1.DoRequest_Set{Set: set}}), "requires an administrator")
}

const clinic = "\ufeff[group.clinic]\r\nvms = ['db', 'web']\r\nlevel = 'ha'\r\napart = 'hosts'\r\n"

func TestApply(t *testing.T) { daemontest.Virtual(t, testApply) }

func testApply(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	awaitRedundant(p.B, 1)
	file := savedAs(t, "clinic.toml", clinic)
	const plan = "+ group clinic: apart = hosts\n+ group clinic: level = ha\n+ vm db: group = clinic\n+ vm web: group = clinic\n" +
		"~ vm db: level = ha (was restart)\n"
	require.True(t, strings.HasPrefix(succeeds(t, p.B, "apply", file, "--dry-run"), plan))
	onTerminal := func(typed string) (string, error) {
		var out strings.Builder
		cmd := applyCommand(Terminal{In: strings.NewReader(typed), Out: &out, Err: &out, Watched: true, Dial: daemontest.Client})
		cmd.SetArgs([]string{file, "--socket", p.B.Socket})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}
	out, err := onTerminal("\n")
	require.EqualError(t, err, "nothing was changed")
	require.Equal(t, plan+"Line 2: web is not in the pool, so its policies apply once it is added.\nApply these changes? [y/N] ", out)
	require.Nil(t, p.B.Status().Policies)
	_, err = onTerminal("y\n")
	require.NoError(t, err)
	require.Equal(t, "ha", p.B.Status().Vms[0].Level)
	require.Contains(t, succeeds(t, p.B, "apply", file), "Nothing to change.")
	require.Contains(t, succeeds(t, p.B, "apply", savedAs(t, "shown", succeeds(t, p.B, "policies"))), "Nothing to change.")

	web := savedAs(t, "web.cfg", "name = 'web'\nmemory = 1\n")
	require.Contains(t, isRefused(t, p.A, "protect", "web", "ha", "--boot", "--from", web), "host a: runs VM db, from which VM web is kept apart")
	require.Contains(t, isRefused(t, p.B, "apply", savedAs(t, "f", "[vm.db]\n\nsecond = 'far'")), "f, line 3, column 10: ")
	require.Contains(t, isRefused(t, p.B, "apply", savedAs(t, "f", "\n[host.db]\nsite = 'x'")), "f, line 2, column 7: db is a VM")
	require.Contains(t, isRefused(t, p.B, "apply", savedAs(t, "f", "[host.a]\nsite = 'Z\xfcrich'")), "line 2, column 10: this is not UTF-8")
	stale := &v1.DoRequest{Order: &v1.DoRequest_Apply{Apply: &v1.Apply{File: "#", Revision: "other"}}}
	answer, err := p.B.Daemon.Operators().Do(t.Context(), api.Principal{Role: api.Admin}, stale)
	require.NoError(t, err)
	require.Equal(t, "CHANGED", answer.Code)

	require.Contains(t, succeeds(t, p.B, "apply", savedAs(t, "f", "# nothing")), "- vm db: group = clinic")
	succeeds(t, p.A, "protect", "web", "ha", "--boot", "--from", web)
}

func TestApplySurvivesItsDaemon(t *testing.T) { daemontest.Virtual(t, testApplySurvivesItsDaemon) }

func testApplySurvivesItsDaemon(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	p.A.Protect("web", "restart")
	stored, killed := make(chan struct{}), make(chan struct{})
	p.W.Hooks.Effect = func(e *model.Effect) {
		if e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeDone && e.Notice.VM == 0 && e.Notice.Node == model.NoNode {
			close(stored)
			<-killed
		}
	}
	restart(p.W)
	awaitRedundant(p.W, 2)
	file := savedAs(t, "clinic.toml", clinic)
	succeeds(t, p.W, "apply", file, "--no-wait")
	<-stored
	time.AfterFunc(time.Second, func() { close(killed) })
	p.W.Stop()

	p.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && len(s.BrokenRules) == 3 })
	require.Contains(t, p.B.Status().BrokenRules, "db has level restart, but its group clinic has level ha. Run: holdfast protect db ha")
	require.Eventually(t, func() bool { // only the engine's own rules cause this event
		return strings.Contains(succeeds(t, p.A, "events")+succeeds(t, p.B, "events"), "A placement rule for db on a is violated")
	}, time.Minute, time.Second)
	require.Equal(t, "~ vm db: level = ha (was restart)\n~ vm web: level = ha (was restart)\nThe policies in "+file+" are applied.\n",
		succeeds(t, p.A, "apply", file))
}

func TestStartOrder(t *testing.T) { daemontest.Virtual(t, testStartOrder) }

func testStartOrder(t *testing.T) {
	p := daemontest.Start(t)
	var booted sync.Map
	for _, m := range []*daemontest.Member{p.A, p.B} {
		m.Hooks.Stage = func(vm string, stage api.Stage) {
			if stage == api.StageStarted {
				booted.Store(vm, time.Now())
			}
		}
	}
	bootOf := func(vm string) time.Time {
		var at any
		require.Eventually(t, func() (found bool) { at, found = booted.Load(vm); return found }, 2*time.Minute, time.Second, vm)
		return at.(time.Time)
	}
	p.A.Protect("web", "ha")
	p.B.Protect("app", "ha")
	p.A.Protect("db", "none")
	p.A.Protect("other", "ha")
	awaitRedundant(p.A, 4)
	succeeds(t, p.A, "apply", savedAs(t, "f", `
		vm.db = {start-order = 1, start-delay = "4s", start-timeout = "20s"}
		vm.app = {start-order = 2, start-delay = "3s", start-timeout = "10s"}
		vm.web = {start-order = 3}`))

	all := []*daemontest.Member{p.A, p.B, p.W}
	for _, m := range all {
		m.PowerOff()
	}
	for _, m := range all {
		m.PowerOn()
	}
	p.W.Await(func(s *v1.StatusResponse) bool { return strings.HasPrefix(find(s, "web").Note, "waits for app") })
	require.WithinRange(t, bootOf("app"), bootOf("db").Add(4*time.Second), bootOf("db").Add(6*time.Second))
	require.WithinRange(t, bootOf("web"), bootOf("app").Add(3*time.Second), bootOf("app").Add(5*time.Second))
	require.True(t, bootOf("other").Before(bootOf("app")), "a VM without an order does not wait")

	// db never comes back. The others wait for its timeout, and keep their own order.
	awaitRedundant(p.A, 4)
	succeeds(t, p.A, "migrate", "app")
	awaitRedundant(p.A, 4)
	awaitRedundant(p.B, 4)
	booted.Clear()
	failed := time.Now()
	p.A.PowerOff()
	require.WithinRange(t, bootOf("app"), failed.Add(20*time.Second), failed.Add(30*time.Second))
	require.WithinRange(t, bootOf("web"), bootOf("app").Add(3*time.Second), bootOf("app").Add(5*time.Second))
	require.Contains(t, succeeds(t, p.B, "events", "app"), "app no longer waits for db, which has not booted within 20s.")
}

func TestStopWhileWaitingForTurn(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		var boots atomic.Int32
		for _, m := range []*daemontest.Member{p.A, p.B} {
			m.Hooks.Stage = func(vm string, stage api.Stage) {
				if vm == "web" && stage == api.StageStarted {
					boots.Add(1)
				}
			}
		}
		p.A.Protect("db", "ha")
		p.A.Protect("web", "ha")
		awaitRedundant(p.A, 2)
		succeeds(t, p.A, "apply", savedAs(t, "f", `
			vm.db = {start-order = 1, start-delay = "1h"}
			vm.web = {start-order = 2}`))
		p.A.PowerOff()
		p.B.PowerOff()
		p.A.PowerOn()
		p.B.PowerOn()
		p.W.Await(func(s *v1.StatusResponse) bool { return strings.HasPrefix(find(s, "web").Note, "waits for db") })

		succeeds(t, p.A, "stop", "web")
		p.A.Await(func(s *v1.StatusResponse) bool { return find(s, "web").State == v1.VM_OFF })
		time.Sleep(time.Minute) // virtual: the wait for its turn has ended by then
		require.Zero(t, boots.Load())

		succeeds(t, p.A, "set", "web", "start-order=none")
		succeeds(t, p.A, "start", "web")
		awaitRedundant(p.A, 2)
		require.EqualValues(t, 1, boots.Load())
	})
}
