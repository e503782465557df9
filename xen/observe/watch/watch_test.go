package watch_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// page polls a member as the console does. In virtual time, the durations that it checks are exact.
type page struct {
	t       testing.TB
	client  holdfastv1connect.WatchClient
	request v1.PollRequest
	*v1.Snapshot
	events []*v1.Event
}

func watchClient(m *daemontest.Member) holdfastv1connect.WatchClient {
	return api.ServiceClient(daemontest.Client(m.Socket), holdfastv1connect.NewWatchClient)
}

func open(t testing.TB, m *daemontest.Member) *page {
	p := &page{t: t, client: watchClient(m)}
	p.poll()
	return p
}

func (p *page) poll() (*v1.PollResponse, time.Duration) {
	p.t.Helper()
	began := time.Now()
	r, err := p.client.Poll(p.t.Context(), connect.NewRequest(&p.request))
	require.NoError(p.t, err)
	if r.Msg.Snapshot != nil {
		p.Snapshot = r.Msg.Snapshot
	}
	p.request.Revision, p.request.After, p.events = r.Msg.Revision, r.Msg.Cursor, append(p.events, r.Msg.Events...)
	return r.Msg, time.Since(began)
}

// shows polls until something holds. No poll may take longer than promised.
func (p *page) shows(within time.Duration, holds func() bool) {
	p.t.Helper()
	for began := time.Now(); !holds(); {
		_, took := p.poll()
		require.LessOrEqual(p.t, took, 2100*time.Millisecond)
		require.LessOrEqual(p.t, time.Since(began), within, "%v", p.Snapshot)
	}
}

// settle polls until nothing changes any more.
func (p *page) settle() {
	for r, _ := p.poll(); r.Snapshot != nil || len(r.Events) > 0; r, _ = p.poll() {
	}
}

func (p *page) links() (all []string) {
	for _, l := range p.Links {
		all = append(all, fmt.Sprintf("%s-%s %s %v", l.From, l.To, l.Name, l.State))
	}
	return all
}

func (p *page) guest(host int, name string) *v1.Guest {
	for _, g := range p.Guests[host].Guests {
		if g.Name == name {
			return g
		}
	}
	return nil
}

func config(name, more string) string {
	return "name = '" + name + "'\ntype = 'pvh'\nmemory = 2\nvcpus = 3\n" + more
}

func do(t testing.TB, m *daemontest.Member, r *v1.DoRequest) *v1.DoResponse {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Do(t.Context(), connect.NewRequest(r))
	require.NoError(t, err)
	return answer.Msg
}

func TestPollAnswersAtAChangeOrAfterTwoSeconds(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		pool.A.Protect("db", "ha")
		p := open(t, pool.W)
		require.NotEmpty(t, p.events)
		p.shows(time.Minute, func() bool { return len(p.Status.Vms) == 1 && p.Status.Redundant })
		p.settle()
		r, took := p.poll()
		require.Nil(t, r.Snapshot)
		require.False(t, r.Anew || r.Simulated)
		require.InDelta(t, 2, took.Seconds(), 0.1)
		require.WithinDuration(t, time.Now(), r.AsOf.AsTime(), time.Second)

		require.NoError(t, pool.B.Host.Start("web")) // no event, and only b knows
		p.shows(time.Second, func() bool { return p.guest(1, "web") != nil })

		p.settle()
		p.events = nil
		do(t, pool.B, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "db", LatencyTargetMs: new(uint32(20))}}})
		p.shows(time.Second, func() bool { return p.Status.Vms[0].LatencyTargetMs == 20 && len(p.events) == 1 })
		require.Equal(t, "root", p.events[0].Author)

		p.request.After = "another member:1"
		r, took = p.poll()
		require.True(t, r.Anew)
		require.Less(t, took, time.Second)
	})
}

func TestWitnessSeesTheLinksBetweenTheHosts(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		p := open(t, pool.W)
		shows := func(links ...string) {
			t.Helper()
			p.shows(10*time.Second, func() bool { return slices.Equal(p.links(), links) })
		}
		shows("a-b a1 UP", "a-b a2 UP", "a-b mgmt UP", "a-w mgmt UP", "b-w mgmt UP")
		pool.B.PowerOff()
		shows("a-b a1 DOWN", "a-b a2 DOWN", "a-b mgmt DOWN", "a-w mgmt UP", "b-w mgmt DOWN")
		p.shows(5*time.Second, func() bool { return strings.HasPrefix(p.Guests[1].Problem, "b is unreachable") })
		require.Empty(t, p.Guests[0].Problem)
		pool.A.PowerOff()
		shows("a-b a1 NOT_KNOWN", "a-b a2 NOT_KNOWN", "a-b mgmt NOT_KNOWN", "a-w mgmt DOWN", "b-w mgmt DOWN")
	})
}

// hang returns a function that blocks a member's loop until the test ends. Its connections stay open.
func hang(t *testing.T, m *daemontest.Member) func() {
	var hung atomic.Bool
	m.Stop()
	m.Hooks.Step = func(*engine.Node) {
		if hung.Load() {
			<-t.Context().Done()
		}
	}
	m.Start()
	return func() { hung.Store(true) }
}

func TestPollDoesNotWaitForAHungMember(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		hangA := hang(t, pool.A)
		pool.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 })
		pool.A.Protect("db", "ft")
		p, own := open(t, pool.W), watchClient(pool.A)
		p.shows(time.Minute, func() bool { return len(p.Status.Vms) == 1 && p.Status.Vms[0].Cost != nil }) // only a knows that

		hangA()
		time.Sleep(300 * time.Millisecond)
		require.NoError(t, pool.B.Host.Start("web"))
		p.shows(time.Second, func() bool { return p.guest(1, "web") != nil })
		began := time.Now()
		require.Equal(t, v1.Member_WELL, open(t, pool.B).Status.Members[0].State, "a still counts as heard")
		require.Less(t, time.Since(began), 300*time.Millisecond)
		p.shows(time.Minute, func() bool { return p.Status.Vms[0].RunsOn == "b" })

		_, err := own.Poll(t.Context(), connect.NewRequest(&v1.PollRequest{}))
		require.Equal(t, connect.CodeUnavailable, connect.CodeOf(err), "a hung member hands out no snapshot")
	})
}

func TestWatchersShareOneSnapshot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		open(t, pool.A).settle()
		times := make([]time.Time, 20)
		var pages sync.WaitGroup
		for i := range times {
			pages.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				if r, err := watchClient(pool.A).Poll(t.Context(), connect.NewRequest(&v1.PollRequest{})); err == nil {
					times[i] = r.Msg.Snapshot.Status.AsOf.AsTime()
				}
			})
		}
		pages.Wait()
		require.NotContains(t, times, time.Time{})
		require.LessOrEqual(t, len(slices.Compact(times)), 2)

		// Once nobody polls, the snapshot is dropped, and the next one is made on demand.
		time.Sleep(time.Minute + 250*time.Millisecond)
		asked := time.Now()
		require.False(t, open(t, pool.A).Status.AsOf.AsTime().Before(asked))
	})
}

func TestUnmanagedGuests(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		a, hostile := pool.A, "<b>\"x\"\r\n\xff"
		a.Protect("db", "ha")
		for name, more := range map[string]string{
			"db": "", "web": "", "off": "", "auto": "", "growing": "maxmem = 4\n", "broken": "vncpasswd = hunter2\n",
			"iscsi": "disk = [ 'script=block-iscsi,vdev=xvda,target=iqn=x:hunter2' ]\n",
		} {
			a.WriteConfig(name, config(name, more))
		}
		a.WriteConfig("copy-of-web", config("web", ""))
		pool.B.WriteConfig("web", config("web", ""))
		require.NoError(t, a.Host.Start("web"))
		require.NoError(t, a.Host.StartAs(hostile, hypervisor.Traits{Memory: 5 << 20, Hardware: &hypervisor.Hardware{VCPUs: 2}}))
		require.NoError(t, a.Host.Start("bare"))
		a.Host.StartAtBoot("auto", "/etc/xen/auto/auto")

		p := open(t, pool.W)
		p.shows(time.Second, func() bool { return len(p.Guests[0].Guests) > 0 })
		var got []string
		for _, g := range p.Guests[0].Guests {
			got = append(got, fmt.Sprintf("%q %v %v", g.Name, g.Running, g.Levels))
			require.Equal(t, len(g.Levels) < 4, g.Obstacle != "", g.Name)
		}
		require.Equal(t, []string{
			`"<b>\"x\"\r\n�" true []`, `"auto" false []`, `"bare" true []`, `"broken" false []`, `"growing" false [none restart ha]`,
			`"iscsi" false []`, `"off" false [none restart ha ft]`, `"web" true [none restart ha ft]`,
		}, got)
		require.Empty(t, p.Guests[1].Guests, "web runs on a, so it is not a stopped guest of b")
		require.Equal(t, []uint64{2 << 20, 3}, []uint64{p.guest(0, "off").MemoryBytes, uint64(p.guest(0, "off").Vcpus)})
		require.Equal(t, []uint64{5 << 20, 2}, []uint64{p.Guests[0].Guests[0].MemoryBytes, uint64(p.Guests[0].Guests[0].Vcpus)})
		require.Contains(t, p.guest(0, "auto").Obstacle, "On a: rm /etc/xen/auto/auto")
		require.Contains(t, p.guest(0, "bare").Obstacle, "no configuration file")
		require.NotContains(t, p.Snapshot.String(), "hunter2")

		a.Host.StartAtBoot("auto", "")
		p.shows(11*time.Second, func() bool { return p.guest(0, "auto").Obstacle == "" })
		answer := do(t, pool.W, &v1.DoRequest{Order: &v1.DoRequest_ProtectGuest{ProtectGuest: &v1.ProtectGuest{Vm: "web", On: "a", Level: "ft"}}})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		p.shows(time.Second, func() bool { return len(p.Status.Vms) == 2 })
		require.Nil(t, p.guest(0, "web"), "no snapshot has it twice")
	})
}

func TestGuestsOfAnUnreachableHostStayListed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		pool.A.WriteConfig("web", config("web", ""))
		pool.B.WriteConfig("web", config("web", ""))
		require.NoError(t, pool.B.Host.Start("web"))
		p := open(t, pool.W)
		p.shows(15*time.Second, func() bool { return p.guest(1, "web").GetRunning() })

		pool.B.PowerOff()
		p.shows(10*time.Second, func() bool { return strings.HasPrefix(p.Guests[1].Problem, "b is unreachable") })
		web := p.guest(1, "web")
		require.NotNil(t, web)
		require.False(t, web.Running)
		require.Empty(t, web.Levels)
		require.Equal(t, p.Guests[1].Problem, web.Obstacle)
		require.Nil(t, p.guest(0, "web"), "it may still run on b, so a does not offer to start it")

		pool.B.PowerOn()
		p.shows(time.Minute, func() bool { return p.Guests[1].Problem == "" })
		require.NotEmpty(t, p.guest(1, "web").GetLevels())
	})
}

func TestHistorySurvivesAFailover(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		pool := daemontest.Start(t)
		pool.Join("c").Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && len(s.ToDo) == 0 })
		pool.A.ProtectDisk("db", "ft", 1<<20)
		pool.A.Protect("plain", "ha")
		pool.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		spare := map[string]string{"b": "c", "c": "b"}[pool.A.Status().Vms[0].OtherCopy]
		answer := do(t, pool.A, &v1.DoRequest{Order: &v1.DoRequest_AddRecovery{AddRecovery: &v1.AddRecovery{Vm: "db", On: spare}}})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		history := func(vm string, r v1.HistoryRequest_Range) *v1.HistoryResponse {
			h, err := watchClient(pool.W).History(t.Context(), connect.NewRequest(&v1.HistoryRequest{Vm: vm, Range: r}))
			require.NoError(t, err)
			return h.Msg
		}
		for range 40 {
			_, err := pool.Network.Count(t.Context(), "db")
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		before := history("db", v1.HistoryRequest_HOUR)
		require.GreaterOrEqual(t, len(before.Points), 4)
		last := before.Points[len(before.Points)-1]
		require.Positive(t, last.AddedLatencyP99Ms.GetMax())
		require.NotNil(t, last.RecoveryAgeMs)
		require.EqualValues(t, 10_000, last.GetRecoveryTargetMs())
		require.Empty(t, before.Missing)
		for _, p := range history("plain", v1.HistoryRequest_HOUR).Points {
			require.Nil(t, p.PauseMs)
			require.Nil(t, p.RecoveryAgeMs)
		}

		pool.A.PowerOff()
		time.Sleep(30 * time.Second)
		after := history("db", v1.HistoryRequest_HOUR)
		require.Equal(t, []string{"a"}, after.Missing)
		require.Equal(t, fmt.Sprint(before.Points), fmt.Sprint(after.Points[:len(before.Points)]))
		require.Nil(t, after.Points[len(after.Points)-1].AddedLatencyP99Ms, "a VM with one copy has no checkpoints")
		day := history("db", v1.HistoryRequest_DAY)
		require.EqualValues(t, 300, day.StepSeconds)
		require.GreaterOrEqual(t, day.Points[0].AddedLatencyP99Ms.Max, last.AddedLatencyP99Ms.Max)

		_, err := watchClient(pool.W).History(t.Context(), connect.NewRequest(&v1.HistoryRequest{Vm: "none"}))
		require.Equal(t, connect.CodeNotFound, connect.CodeOf(err))
	})
}
