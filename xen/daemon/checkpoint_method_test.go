package daemon_test

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

var offered = memory.Transparency{Offered: true}

// transparentPool has db redundant at level ft, on a, and set to transparent checkpoints whatever the default is.
func transparentPool(t *testing.T, a, b memory.Transparency) *daemontest.Pool {
	return protectTransparently(t, daemontest.Start(t), a, b)
}

func protectTransparently(t *testing.T, p *daemontest.Pool, a, b memory.Transparency) *daemontest.Pool {
	p.A.Host.SetTransparency(a)
	p.B.Host.SetTransparency(b)
	p.A.Protect("db", "none")
	setMethod(t, p.A, hypervisor.Transparent)
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ft"}}})
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").GetCheckpoints() != nil })
	return p
}

func setMethod(t *testing.T, m *daemontest.Member, method hypervisor.Method) {
	t.Helper()
	submit(t, m, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "db", CheckpointMethod: new(string(method))}}})
}

// awaitMethod waits until some members show db with a method and a reason.
func awaitMethod(method hypervisor.Method, reason string, members ...*daemontest.Member) {
	for _, m := range members {
		m.Await(func(s *v1.StatusResponse) bool {
			c := vmOf(s, "db").GetCheckpoints()
			return c.GetMethod() == string(method) && c.GetReason() == reason
		})
	}
}

func checkpointsBy(t *testing.T, m *daemontest.Member, method hypervisor.Method) int {
	answer := httptest.NewRecorder()
	m.Monitor.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	found := regexp.MustCompile(`holdfast_vm_checkpoints_total\{.*method="` + string(method) + `"\} (\d+)`).FindStringSubmatch(answer.Body.String())
	require.NotNil(t, found)
	n, err := strconv.Atoi(found[1])
	require.NoError(t, err)
	return n
}

// methodEvents returns how often the events say that checkpoints have become cooperative, and transparent.
func methodEvents(t *testing.T, m *daemontest.Member) [2]int {
	told := toldBy(t, m)
	return [2]int{told["checkpoints-cooperative a"], told["checkpoints-transparent a"]}
}

// keepBusy has db take a checkpoint every second for a time.
func keepBusy(t *testing.T, p *daemontest.Pool, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		answers(t, p, "db")
	}
}

func resumesFrom(t *testing.T, p *daemontest.Pool, method hypervisor.Method, from, to *daemontest.Member) {
	t.Helper()
	before := countOf(t, p, "db")
	from.PowerOff()
	require.Greater(t, countOf(t, p, "db"), before)
	require.Equal(t, method, to.Host.Guest("db").ResumedFrom())
	require.Empty(t, p.Network.Complaints())
}

// The verification takes longer than the first copy, and than the engine waits for one that makes no progress.
func TestVerifiedGuestIsNeverSuspended(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		slow := memory.Transparency{Offered: true, VerifyTime: 20 * time.Second}
		p := transparentPool(t, slow, slow)
		keepBusy(t, p, 3*time.Second)
		awaitMethod(hypervisor.Transparent, "", p.A, p.B, p.W)
		require.Zero(t, p.A.Host.Guest("db").Suspensions())
		require.Zero(t, checkpointsBy(t, p.A, hypervisor.Cooperative))
		require.Greater(t, checkpointsBy(t, p.A, hypervisor.Transparent), 3)
		require.Zero(t, methodEvents(t, p.A))

		resumesFrom(t, p, hypervisor.Transparent, p.A, p.B)
		p.A.PowerOn()
		awaitMethod(hypervisor.Transparent, "", p.W)
		require.Zero(t, p.B.Host.Guest("db").Suspensions())
		resumesFrom(t, p, hypervisor.Transparent, p.B, p.A)
	})
}

func TestProtectionDoesNotWaitForeverForTheVerification(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := transparentPool(t, memory.Transparency{Offered: true, VerifyTime: 50 * time.Second}, offered)
		awaitMethod(hypervisor.Cooperative, "its kernel is being verified", p.W)
		keepBusy(t, p, 25*time.Second)
		awaitMethod(hypervisor.Transparent, "", p.W)
		require.Zero(t, methodEvents(t, p.A))
	})
}

func TestCheckpointMethodAppliesAtOnceAndStaysWithTheVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const chosen = "its setting checkpoint-method is cooperative"
		p := transparentPool(t, offered, offered)
		guest, twin := p.A.Host.Guest("db"), p.B.Host.Guest("db")
		for _, method := range []hypervisor.Method{hypervisor.Cooperative, hypervisor.Transparent, hypervisor.Cooperative} {
			setMethod(t, p.A, method)
			before := guest.Suspensions()
			answers(t, p, "db")
			require.Equal(t, method == hypervisor.Cooperative, guest.Suspensions() > before)
			require.EqualValues(t, method, vmOf(p.A.Status(), "db").GetCheckpoints().GetMethod())
		}
		require.Same(t, twin, p.B.Host.Guest("db"), "the VM stayed redundant")

		p.A.Stop()
		p.A.Start()
		awaitMethod(hypervisor.Cooperative, chosen, p.A, p.W)
		require.Zero(t, checkpointsBy(t, p.A, hypervisor.Transparent))

		resumesFrom(t, p, hypervisor.Cooperative, p.A, p.B)
		p.A.PowerOn()
		awaitMethod(hypervisor.Cooperative, chosen, p.B, p.W)
		require.Zero(t, checkpointsBy(t, p.B, hypervisor.Transparent))
	})
}

func TestSingleFallbackIsShownButChangesNothing(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := transparentPool(t, offered, offered)
		p.A.Host.SetTransparency(memory.Transparency{Offered: true, Obstacle: "a disk request stalls"})
		answers(t, p, "db")
		p.A.Host.SetTransparency(offered)
		awaitMethod(hypervisor.Transparent, "a disk request stalls", p.W)
		suspensions := p.A.Host.Guest("db").Suspensions()
		require.Positive(t, suspensions)
		require.EqualValues(t, suspensions, vmOf(p.A.Status(), "db").Checkpoints.Fallbacks)
		require.Equal(t, suspensions, checkpointsBy(t, p.A, hypervisor.Cooperative))

		time.Sleep(time.Minute)
		awaitMethod(hypervisor.Transparent, "", p.W)
		require.Zero(t, methodEvents(t, p.A))
	})
}

func TestLastingFallbackIsToldWithoutAFlood(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const reason = "the guest has a device of an unknown kind"
		p, blocked := transparentPool(t, offered, offered), memory.Transparency{Offered: true, Obstacle: reason}
		for range 2 {
			p.A.Host.SetTransparency(blocked)
			keepBusy(t, p, 13*time.Second)
			awaitMethod(hypervisor.Cooperative, reason, p.W)
			p.A.Host.SetTransparency(offered)
			keepBusy(t, p, 13*time.Second)
			require.EqualValues(t, hypervisor.Transparent, vmOf(p.A.Status(), "db").GetCheckpoints().GetMethod())
			require.Equal(t, [2]int{1, 1}, methodEvents(t, p.A))
		}
		require.Contains(t, awaitEventText(t, p.A, "checkpoints-cooperative"), "because "+reason)

		p.A.Host.SetTransparency(blocked)
		resumesFrom(t, p, hypervisor.Cooperative, p.A, p.B)
	})
}

func TestTwinWithoutTransparentCheckpoints(t *testing.T) {
	t.Parallel()
	for name, b := range map[string]memory.Transparency{"it declines": {}, "it fails": {Offered: true, TwinsFail: true}} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := transparentPool(t, offered, b)
			awaitMethod(hypervisor.Cooperative, "its twin on b cannot resume from transparent checkpoints", p.A, p.B, p.W)
			if b.TwinsFail {
				require.Contains(t, awaitEventText(t, p.B, "transparent-declined"), memory.ErrTold.Error())
				require.Equal(t, 1, toldBy(t, p.B)["twin-failed b"])
			} else {
				require.Zero(t, checkpointsBy(t, p.A, hypervisor.Transparent))
			}
			require.Contains(t, awaitEventText(t, p.A, "checkpoints-cooperative"), "its twin on b")
			resumesFrom(t, p, hypervisor.Cooperative, p.A, p.B)
		})
	}
}

// A restore cannot be repeated, so the guest boots at once. That must not happen again with each failover to this host.
func TestFailedRestoreIsNeitherRepeatedNorForgotten(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Host.SetTransparency(offered)
		p.B.Host.SetTransparency(memory.Transparency{Offered: true, RestoresFail: true})
		p.A.ProtectDisk("db", "ft", 1<<20)
		awaitRedundant(p.A, "db")
		awaitMethod(hypervisor.Transparent, "", p.A, p.B)
		began := time.Now()
		p.A.PowerOff()
		answers(t, p, "db")
		require.Less(t, time.Since(began), 10*time.Second, "the patience with other errors")
		require.Empty(t, p.B.Host.Guest("db").ResumedFrom())

		p.A.PowerOn()
		awaitMethod(hypervisor.Transparent, "", p.B)
		awaitRedundant(p.B, "db")
		p.B.Await(oneRedundantVM)
		submit(t, p.B, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db"}}})
		awaitMethod(hypervisor.Cooperative, "its twin on b cannot resume from transparent checkpoints", p.A)
	})
}
