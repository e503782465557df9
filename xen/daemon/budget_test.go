package daemon_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// largeGuest is the memory of the guests in these tests. It is more than the smaller budgets.
const largeGuest = 24 << 20

// poolWithBudgets starts a pool whose hosts have so many bytes for checkpoints, and large guests.
func poolWithBudgets(t *testing.T, a, b int64) *daemontest.Pool {
	p := daemontest.Start(t)
	for m, bytes := range map[*daemontest.Member]int64{p.A: a, p.B: b} {
		m.Host.AddMemory(largeGuest / state.PageBytes)
		restartWith(m, func() { m.CheckpointMemory = bytes })
	}
	return p
}

// protectBusy protects a guest that changes its memory faster than it is read, from before its first copy on.
func protectBusy(t *testing.T, m *daemontest.Member, name string) *memory.Domain {
	m.Host.Fail(memory.Booting, 1<<30)
	m.Protect(name, "ft")
	guest := m.Host.Guest(name)
	guest.RewriteAll()
	guest.Churn(state.PartPages + 16)
	m.Host.Fail(memory.Booting, 0)
	return guest
}

// metric returns the sum of a member's series of that name.
func metric(t *testing.T, m *daemontest.Member, name string) (sum float64) {
	answer := httptest.NewRecorder()
	m.Monitor.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(answer.Body.String()) {
		if strings.HasPrefix(line, name+"{") {
			fields := strings.Fields(line)
			value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			require.NoError(t, err)
			sum += value
		}
	}
	return sum
}

// awaitEventText waits for an event of a kind at a member, and returns its text.
func awaitEventText(t *testing.T, m *daemontest.Member, kind string) (text string) {
	t.Helper()
	require.Eventually(t, func() bool {
		answer, err := daemontest.Client(m.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
		if err != nil {
			return false
		}
		n := slices.IndexFunc(answer.Msg.Events, func(e *v1.Event) bool { return e.Kind == kind })
		if n >= 0 {
			text = answer.Msg.Events[n].Text
		}
		return n >= 0
	}, time.Minute, 20*time.Millisecond, "no event %s", kind)
	return text
}

// failsOverWhole cuts the power of a guest's host, and checks that the guest goes on at the other one with all of its memory.
func failsOverWhole(t *testing.T, p *daemontest.Pool, name string, from, to *daemontest.Member) {
	t.Helper()
	guest := from.Host.Guest(name)
	guest.Churn(0)
	from.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	before, err := p.Network.Count(t.Context(), name) // its checkpoint has every change
	require.NoError(t, err)
	want := guest.AddedMemory()
	from.PowerOff()
	after, err := p.Network.Count(t.Context(), name)
	require.NoError(t, err)
	require.Greater(t, after, before)
	require.True(t, slices.Equal(want, to.Host.Guest(name).AddedMemory()), "the twin's memory differs")
	require.Empty(t, p.Network.Complaints())
}

// TestBusyGuestIsThrottled: a guest that is larger than a budget and never converges becomes redundant, whichever host has the smaller one.
func TestBusyGuestIsThrottled(t *testing.T) {
	t.Parallel()
	const small, large = 16 << 20, 1 << 30
	for name, budgets := range map[string][2]int64{"small sender": {small, large}, "small receiver": {large, small}} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := poolWithBudgets(t, budgets[0], budgets[1])
			guest := protectBusy(t, p.A, "db")
			p.A.Await(oneRedundantVM)
			for range 3 {
				answers(t, p, "db")
			}
			require.LessOrEqual(t, guest.LargestCheckpoint()*state.PageBytes, small/2)
			require.Less(t, guest.ReadBeforePause()*state.PageBytes, largeGuest, "no whole round was sent in vain")
			for _, m := range []*daemontest.Member{p.A, p.W} {
				m.Await(func(s *v1.StatusResponse) bool {
					return oneRedundantVM(s) && strings.HasPrefix(s.Vms[0].Note, "throttled")
				})
			}
			require.Contains(t, awaitEventText(t, p.A, "throttled"), "db is throttled")
			require.EqualValues(t, 1, metric(t, p.A, "holdfast_vm_throttled"))
			require.Positive(t, metric(t, p.A, "holdfast_vm_throttled_seconds_total"))
			for i, m := range []*daemontest.Member{p.A, p.B} {
				require.Zero(t, metric(t, m, "holdfast_vm_checkpoint_overflows_total"))
				require.EqualValues(t, budgets[i], metric(t, m, "holdfast_checkpoint_memory_limit_bytes"))
				require.Positive(t, metric(t, m, "holdfast_checkpoint_memory_peak_bytes"))
			}
			failsOverWhole(t, p, "db", p.A, p.B)
		})
	}
}

// TestHostsSendToEachOther: two busy guests in opposite directions share each budget, and neither waits for the other. Afterwards all memory is back.
func TestHostsSendToEachOther(t *testing.T) { daemontest.Virtual(t, testHostsSendToEachOther) }

func testHostsSendToEachOther(t *testing.T) {
	p := poolWithBudgets(t, 24<<20, 24<<20)
	protectBusy(t, p.A, "db")
	protectBusy(t, p.B, "web")
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 2 })
	for range 3 {
		answers(t, p, "db")
		answers(t, p, "web")
	}
	for _, name := range []string{"db", "web"} {
		submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: name, Level: "restart"}}})
	}
	require.Eventually(t, func() bool {
		return metric(t, p.A, "holdfast_checkpoint_memory_used_bytes")+metric(t, p.B, "holdfast_checkpoint_memory_used_bytes") == 0
	}, time.Minute, 50*time.Millisecond)
	require.False(t, p.A.Host.Guest("db").Paused())
}

// TestBurstBetweenPolls: a guest changes more than a budget holds before any throttle can act. The checkpoint is dropped, and the twin is resynced.
func TestBurstBetweenPolls(t *testing.T) {
	t.Parallel()
	const small, large = 16 << 20, 1 << 30
	for name, budgets := range map[string][2]int64{"small sender": {small, large}, "small receiver": {large, small}} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := poolWithBudgets(t, budgets[0], budgets[1])
			p.A.Protect("db", "ft")
			p.A.Await(oneRedundantVM)
			guest, short := p.A.Host.Guest("db"), p.B
			twin := p.B.Host.Guest("db")
			guest.RewriteAll()
			guest.BalloonOut(100, 200) // this is lost with the checkpoint too
			if budgets[0] == small {
				short = p.A
			}
			require.Contains(t, awaitEventText(t, short, "checkpoint-too-large"), "checkpoints.memory-mib")
			answers(t, p, "db")
			require.EqualValues(t, 1, metric(t, short, "holdfast_vm_checkpoint_overflows_total"))
			if short == p.A {
				require.Less(t, guest.LargestCheckpoint()*state.PageBytes, small/2, "it was refused before it was copied")
			}
			failsOverWhole(t, p, "db", p.A, p.B)
			require.Same(t, twin, p.B.Host.Guest("db"), "it got only what it lacked")
		})
	}
}

// TestAbandonedFirstCopy: the other host is lost before it acknowledges the checkpoint that completes the first copy. Until then status says why
// the guest is slow. Afterwards the guest runs freely, and the memory is back.
func TestAbandonedFirstCopy(t *testing.T) { daemontest.Virtual(t, testAbandonedFirstCopy) }

func testAbandonedFirstCopy(t *testing.T) {
	p := poolWithBudgets(t, 16<<20, 16<<20)
	p.A.Host.Fail(memory.Balking, always)
	guest := protectBusy(t, p.A, "db")
	awaitEventText(t, p.A, "restless")
	halted := halt(t, p.B, api.StageReceived)
	p.A.Host.Fail(memory.Balking, 0)
	require.NoError(t, <-halted)
	p.A.Await(func(s *v1.StatusResponse) bool { return !s.Redundant && strings.HasPrefix(s.Vms[0].Note, "throttled") })
	p.B.PowerOff()
	require.Eventually(t, func() bool { return metric(t, p.A, "holdfast_checkpoint_memory_used_bytes") == 0 }, time.Minute, 50*time.Millisecond)
	require.False(t, guest.Paused())
}

// TestThrottledUpgrade: every member says that a guest is throttled on its way from ha to ft. An attempt that fails gives its memory back.
func TestThrottledUpgrade(t *testing.T) { daemontest.Virtual(t, testThrottledUpgrade) }

func testThrottledUpgrade(t *testing.T) {
	p := poolWithBudgets(t, 16<<20, 16<<20)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(oneRedundantVM)
	guest := p.A.Host.Guest("db")
	guest.RewriteAll()
	guest.Churn(state.PartPages + 16)
	p.A.Host.Fail(memory.Balking, always)
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ft"}}})
	for _, m := range []*daemontest.Member{p.A, p.W} {
		m.Await(func(s *v1.StatusResponse) bool {
			return s.Vms[0].State == v1.VM_UPGRADING && strings.Contains(s.Vms[0].Note, "throttled")
		})
	}
	free := 0 // polls in a row: the start of each attempt frees the memory too, for a moment
	require.Eventually(t, func() bool {
		if free++; metric(t, p.A, "holdfast_checkpoint_memory_used_bytes") > 0 {
			free = 0
		}
		return free == 10
	}, time.Minute, 50*time.Millisecond)
	p.A.Host.Fail(memory.Balking, 0)
	p.A.Await(oneRedundantVM)
	failsOverWhole(t, p, "db", p.A, p.B)
}

// TestThrottleEndsWithItsCause: a paused guest runs again when its other host is lost, and when its daemon stops.
func TestThrottleEndsWithItsCause(t *testing.T) {
	t.Parallel()
	for _, stopped := range []string{"a", "b"} {
		daemontest.RunVirtual(t, stopped, func(t *testing.T) {
			p := poolWithBudgets(t, 16<<20, 16<<20)
			guest := protectBusy(t, p.A, "db")
			p.A.Await(oneRedundantVM)
			p.W.Await(oneRedundantVM)
			halted := halt(t, p.B, api.StageReceived) // no more acknowledgements
			require.NoError(t, <-halted)
			require.Eventually(t, guest.Paused, time.Minute, time.Millisecond)
			if stopped == "a" {
				p.A.Stop()
			} else {
				p.B.PowerOff()
				answers(t, p, "db")
			}
			require.False(t, guest.Paused())
		})
	}
}

// TestNextDaemonUnpauses: a killed daemon leaves a throttled guest paused. The next one lets it run, even without a quorum.
func TestNextDaemonUnpauses(t *testing.T) { daemontest.Virtual(t, testNextDaemonUnpauses) }

func testNextDaemonUnpauses(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(oneRedundantVM)
	p.W.Stop()
	p.B.Stop()
	p.A.Stop()
	guest := p.A.Host.Guest("db")
	guest.Pause()
	p.A.Start()
	require.Eventually(t, func() bool { return !guest.Paused() }, time.Minute, time.Millisecond)
}
