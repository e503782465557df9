package backend

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/sim/guest"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

const sharedScript = `scenario shared
purpose "The test gives the orders."

host a
host b
witness w
vm db level restart service log storage shared on b
clients db count 1 rate 10/s keys 8
run 2s
expect converged within 10s
`

// leaseTime is that of scripts.
const leaseTime = 5 * time.Second

// sharedPool is a pool whose host b runs the guest db on shared storage, not protected yet. Its leader is a.
type sharedPool struct {
	*pool
	t      *testing.T
	a, b   *member
	config string
}

// withSharedPool runs a test, and checks afterwards that the guest never ran twice.
func withSharedPool(t *testing.T, test func(*testing.T, sharedPool)) {
	t.Parallel()
	s, err := script.Parse("shared.hfs", sharedScript)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // see run
		p := sharedPool{pool: newPool(s, scenarios.Options{Seed: *seed}, t.TempDir()), t: t}
		defer p.close()
		require.NoError(t, p.Start([]sim.VM{{Name: "db", Level: model.LevelRestart, Service: guest.Log, Shared: true, Home: "b", Later: true}}))
		p.a, p.b = p.members[0], p.members[1]
		p.until(p.formed)
		p.wait(time.Second)
		p.config, err = p.b.machine.Define("db")
		require.NoError(t, err)
		require.NoError(t, p.b.machine.StartGuest("db"))
		p.until(func() bool { return p.b.machine.Guest("db").Serving })
		test(t, p)
		require.Empty(t, p.lan.Violations())
		require.Empty(t, p.violations)
	})
}

func (p sharedPool) wait(d time.Duration) { p.Run(p.Now().Add(d)) }

func (p sharedPool) until(holds func() bool) {
	p.t.Helper()
	for end := p.Now().Add(time.Minute); !holds(); p.wait(10 * time.Millisecond) {
		require.Less(p.t, p.Now(), end)
	}
}

func (p sharedPool) protectRequest() *v1.DoRequest {
	return &v1.DoRequest{Confirm: "db", Order: &v1.DoRequest_ProtectShared{ProtectShared: &v1.Protect{Vm: "db", Level: "restart", Config: p.config}}}
}

// outside runs a call that blocks, while the pool goes on.
func outside[T any](p sharedPool, call func() (T, error)) T {
	p.t.Helper()
	var result T
	failure := make(chan error, 1)
	go func() {
		var err error
		result, err = call()
		failure <- err
	}()
	p.until(func() bool { return len(failure) > 0 })
	require.NoError(p.t, <-failure)
	return result
}

// answer gives b an order, and demands a state and a text of its answer.
func (p sharedPool) answer(r *v1.DoRequest, state v1.DoResponse_State, text string) {
	p.t.Helper()
	answer := outside(p, func() (*v1.DoResponse, error) { return p.do(request{DoRequest: r, at: p.b, vm: p.vms[0]}) })
	require.Equal(p.t, state, answer.State, answer.Text)
	require.Contains(p.t, answer.Text, text)
}

func (p sharedPool) status(m *member) *v1.StatusResponse {
	operators := m.process.daemon.Operators()
	return outside(p, func() (*v1.StatusResponse, error) { return operators.Status(p.ctx) })
}

// said reports whether a member has an event with a text.
func (p sharedPool) said(m *member, text string) bool {
	operators := m.process.daemon.Operators()
	all := outside(p, func() (*v1.EventsResponse, error) { return operators.Events(p.ctx, &v1.EventsRequest{}) })
	return slices.ContainsFunc(all.Events, func(e *v1.Event) bool { return strings.Contains(e.Text, text) })
}

func (p sharedPool) metrics(m *member) string {
	monitor, w := m.process.daemon.Monitor(), httptest.NewRecorder()
	return outside(p, func() (string, error) {
		monitor.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		return w.Body.String(), nil
	})
}

// stopService is SIGTERM for a member's daemon, which is started again after a while.
func (p sharedPool) stopService(m *member, down time.Duration) {
	process := m.process
	m.process, m.ending = nil, true
	m.startAfter(down)
	process.cancel(nil)
}

var stopDB = &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}}

func TestSharedStorageIsRefused(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		const refused = v1.DoResponse_REFUSED
		r := p.protectRequest()
		r.Confirm = ""
		p.answer(r, refused, "b and a may RESET THEMSELVES")
		r.DryRun = true
		p.answer(r, v1.DoResponse_POSSIBLE, "b and a may RESET THEMSELVES")
		r.GetProtectShared().Level = "ha"
		p.answer(r, refused, "can only have level restart")

		operators, operator := p.b.process.daemon.Operators(), api.Principal{Name: "ann", Role: api.Operator}
		denied := outside(p, func() (*v1.DoResponse, error) { return operators.Do(p.ctx, operator, p.protectRequest()) })
		require.Contains(t, denied.Text, "requires an administrator")

		for _, m := range []*member{p.a, p.b} {
			m.machine.LoadCrashKernel(true)
			p.answer(p.protectRequest(), refused, m.name+" cannot run db on shared storage: a crash kernel is loaded")
			m.machine.LoadCrashKernel(false)
		}
		p.a.machine.MixUpDisks(true)
		r = p.protectRequest()
		r.Force = true
		p.answer(r, refused, "/dev/shared/db is not known to be the same disk on b and a")
		p.a.machine.MixUpDisks(false)

		for _, m := range []*member{p.a, p.b} {
			for _, timeout := range []time.Duration{0, 5 * time.Second} {
				m.machine.SetHangTimeout(timeout)
				p.answer(p.protectRequest(), refused, "Add watchdog watchdog_timeout=3 to Xen's command line")
			}
			m.machine.SetHangTimeout(3 * time.Second)
			m.machine.AlterDisks(writeProtect)
			p.answer(p.protectRequest(), refused, m.name+" cannot write to /dev/shared/db")
			m.machine.AlterDisks(func(id *hypervisor.DiskIdentity) { id.Activated = "guest-root" })
			p.answer(p.protectRequest(), refused, "LVM on "+m.name+" has activated the volume guest-root")
			m.machine.AlterDisks(nil)
		}

		p.a.cutStorage("", true)
		p.answer(p.protectRequest(), refused, "a did not report")
		p.a.cutStorage("", false)

		p.wait(time.Second)
		require.NoError(t, p.a.machine.TakeTimer())
		p.answer(p.protectRequest(), refused, "a cannot run db on shared storage: another program uses Xen's watchdog")
		p.wait(2 * leaseTime)
		require.Equal(t, []int{1, 2}, []int{p.a.machine.FreeTimers(), p.b.machine.FreeTimers()})
		require.True(t, p.b.machine.Guest("db").Serving)
	})
}

func TestLifeOfASharedVM(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.answer(p.protectRequest(), v1.DoResponse_DONE, "was added")
		p.wait(2 * leaseTime)
		require.Equal(t, 1, p.lan.Counts("db").Boots, "it was taken in while it ran")
		s := p.status(p.a)
		require.True(t, s.Redundant && s.Vms[0].SharedDisk && len(s.Vms[0].Disks) == 1, "%v", s)
		require.Contains(t, p.metrics(p.b), `holdfast_watchdog_running{pool="pool"} 1`)
		require.Contains(t, p.metrics(p.a), `holdfast_watchdog_running{pool="pool"} 0`)
		require.Error(t, p.a.machine.TakeTimer(), "the other home keeps its timers for a failover")

		p.answer(p.protectRequest(), v1.DoResponse_DONE, "already protected")
		p.answer(&v1.DoRequest{Order: &v1.DoRequest_Grow{Grow: &v1.Grow{Vm: "db"}}}, v1.DoResponse_REFUSED, "shared storage")
		keep := &v1.DoRequest_KeepCopy{KeepCopy: &v1.KeepCopy{Vm: "db", On: "a"}}
		p.answer(&v1.DoRequest{Confirm: "db", Order: keep}, v1.DoResponse_REFUSED, "shared storage")
		force := &v1.DoRequest_ForceStart{ForceStart: &v1.ForceStart{Vm: "db", On: "a"}}
		p.answer(&v1.DoRequest{DryRun: true, Order: force}, v1.DoResponse_REFUSED, "runs on the other host")
		p.answer(&v1.DoRequest{Confirm: "db", Order: force}, v1.DoResponse_REFUSED, "runs on the other host")

		p.a.machine.MixUpDisks(true)
		p.until(func() bool { return p.said(p.a, "a could not boot db if b failed: /dev/shared/db is not the disk") })
		require.False(t, p.status(p.a).Redundant)
		p.b.machine.LoadCrashKernel(true)
		p.until(func() bool { return p.said(p.b, "b is unfit for VMs on shared storage: a crash kernel") })

		p.answer(stopDB, v1.DoResponse_DONE, "")
		p.answer(&v1.DoRequest{Confirm: "db", Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: "db"}}}, v1.DoResponse_DONE, "")
		p.wait(2 * leaseTime)
		require.Zero(t, p.b.boots)
		require.Equal(t, []int{2, 2}, []int{p.a.machine.FreeTimers(), p.b.machine.FreeTimers()})
		require.NotContains(t, p.metrics(p.b), "holdfast_watchdog_running")
	})
}

func TestForcedStartOfASharedVMWarnsOfItsSilentHost(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.answer(p.protectRequest(), v1.DoResponse_DONE, "was added")
		p.wait(2 * leaseTime)
		p.b.freeze(true)
		p.wait(leaseTime / 2)
		force := &v1.DoRequest{DryRun: true, Order: &v1.DoRequest_ForceStart{ForceStart: &v1.ForceStart{Vm: "db", On: "a"}}}
		answer := outside(p, func() (*v1.DoResponse, error) { return p.do(request{DoRequest: force, at: p.a, vm: p.vms[0]}) })
		require.Equal(t, v1.DoResponse_POSSIBLE, answer.State, answer.Text)
		require.Contains(t, answer.Text, "If it still runs on b")
	})
}

func TestServiceStopsWithASharedVM(t *testing.T) {
	for name, c := range map[string]struct {
		off           bool
		down          time.Duration
		resets, boots int
	}{
		"restart":             {down: 200 * time.Millisecond, boots: 1},
		"stop":                {down: 2 * leaseTime, resets: 1, boots: 2},
		"stop when it is off": {off: true, down: 2 * leaseTime, boots: 1},
	} {
		t.Run(name, func(t *testing.T) {
			withSharedPool(t, func(t *testing.T, p sharedPool) {
				p.answer(p.protectRequest(), v1.DoResponse_DONE, "")
				if c.off {
					p.answer(stopDB, v1.DoResponse_DONE, "")
				}
				p.wait(2 * time.Second)
				p.stopService(p.b, c.down)
				p.wait(2*leaseTime + time.Second)
				require.Equal(t, []int{c.resets, c.boots}, []int{p.b.boots, p.lan.Counts("db").Boots})
				require.Equal(t, c.resets > 0, p.said(p.b, "b went down while its watchdog was running"))
			})
		})
	}
}

// The guest's host never learns that the pool has created the VM, so its engine has no lease for it.
func TestHostFreezesWhileItsGuestIsTakenIn(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.goroutines.Go(func() { p.give(request{DoRequest: p.protectRequest(), at: p.b}) })
		p.closelyUntil(func() bool { return p.Config(1).Gen != 0 })
		p.b.freeze(true)
		p.until(func() bool { return p.a.machine.Guest("db").Serving })
		require.Equal(t, 1, p.b.boots)
	})
}

func TestDaemonDiesWhileItsGuestIsTakenIn(t *testing.T) {
	for name, decided := range map[string]bool{"its proposal is lost": false, "its proposal is committed": true} {
		t.Run(name, func(t *testing.T) {
			withSharedPool(t, func(t *testing.T, p sharedPool) {
				watchdog := p.b.process.system.Hypervisor().(hypervisor.Watchdog)
				p.b.control(func(c *controls) { c.delay = time.Millisecond }) // between the start of the timer and the proposal
				p.goroutines.Go(func() { p.give(request{DoRequest: p.protectRequest(), at: p.b}) })
				p.closelyUntil(func() bool {
					record, _ := watchdog.LoadTimers()
					return strings.Contains(string(record), `"guard":1`) && (!decided || p.Config(1).Gen != 0)
				})
				p.b.restart(200 * time.Millisecond)
				p.wait(2 * leaseTime)
				require.Zero(t, p.b.boots)
				require.True(t, p.b.machine.Guest("db").Serving)
				require.Equal(t, decided, p.Config(1).Gen != 0)
				if !decided {
					require.Equal(t, 2, p.b.machine.FreeTimers())
					p.answer(p.protectRequest(), v1.DoResponse_DONE, "was added")
				}
			})
		})
	}
}

// closelyUntil is until, in steps that are shorter than a message takes.
func (p sharedPool) closelyUntil(holds func() bool) {
	for end := p.Now().Add(time.Second); !holds(); p.wait(20 * time.Microsecond) {
		require.Less(p.t, p.Now(), end)
	}
}
