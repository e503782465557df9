package daemon_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// eventsOfKind returns the texts of a member's events of one kind.
func eventsOfKind(t *testing.T, m *daemontest.Member, kind string) (texts []string) {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(t, err)
	for _, event := range answer.Msg.Events {
		if event.Kind == kind {
			texts = append(texts, event.Text)
		}
	}
	return texts
}

// allIsWell reports whether the pool's one VM is redundant, all links are up, and nothing is to be done.
func allIsWell(s *v1.StatusResponse) bool {
	return s.Redundant && len(s.Vms) == 1 && len(s.ToDo) == 0
}

// TestCloneIsRefused: a machine made from an image of b, whose log says that it runs db, stays out while b is heard and while b is down.
func TestCloneIsRefused(t *testing.T) { daemontest.Virtual(t, testCloneIsRefused) }

func testCloneIsRefused(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Protect("db", "ha")
	p.B.Await(allIsWell)
	p.B.Stop()
	clone := p.Clone(p.B)
	p.B.Start()
	p.B.Await(allIsWell)
	clone.Move(5)
	clone.Start()

	namesClone := func(s *v1.StatusResponse) bool {
		return slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == "b" && slices.Equal(m.Clones, []string{"127.0.0.5"}) })
	}
	for _, m := range []*daemontest.Member{p.A, p.W} {
		m.Await(func(s *v1.StatusResponse) bool { return namesClone(s) && s.Redundant })
		require.Contains(t, m.Status().ToDo[0], "a second machine at 127.0.0.5 has the key of b")
		require.Len(t, eventsOfKind(t, m, "clone"), 1)
		metrics := httptest.NewRecorder()
		m.Monitor.ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		require.Contains(t, metrics.Body.String(), `holdfast_member_cloned{pool="plant",member="b"} 1`)
	}
	p.B.Await(allIsWell)

	staysOut := func() {
		t.Helper()
		clone.Await(func(s *v1.StatusResponse) bool {
			return strings.HasPrefix(s.Summary, "This machine is a clone of b, which is running at 127.0.0.1.")
		})
		require.NotContains(t, strings.Join(clone.Status().ToDo, "\n"), "declare-dead")
		command := &v1.DoRequest{Confirm: "a", Order: &v1.DoRequest_DeclareDead{DeclareDead: &v1.AboutMember{Member: "a"}}}
		answer, err := daemontest.Client(clone.Socket).Do(t.Context(), connect.NewRequest(command))
		require.NoError(t, err)
		require.Equal(t, "NO_MEMBER", answer.Msg.Code, answer.Msg.Text)
		require.Empty(t, clone.Host.Config("db"), "the clone has made a domain")
	}
	staysOut()

	p.B.PowerOff()
	clone.Stop()
	clone.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "a" && s.Vms[0].State == v1.VM_ONE_COPY })
	staysOut()
	p.B.Boot = "second"
	p.B.PowerOn()
	p.B.Await(allIsWell)
}

// TestCloneOfAStoppedHostReplacesIt: it looks like b with new addresses. Only one of the two is ever the member, so the original is refused when it returns.
func TestCloneOfAStoppedHostReplacesIt(t *testing.T) {
	daemontest.Virtual(t, testCloneOfAStoppedHostReplacesIt)
}

func testCloneOfAStoppedHostReplacesIt(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 4<<20)
	p.A.Await(allIsWell)
	p.B.Stop()
	clone := p.Clone(p.B)
	clone.Move(5)
	clone.Start()
	clone.Await(allIsWell)
	require.Eventually(t, func() bool {
		return p.A.Daemon.ListedAt(p.B.Number(), "127.0.0.5") && p.W.Daemon.ListedAt(p.B.Number(), "127.0.0.5")
	},
		time.Minute, 50*time.Millisecond)

	p.B.Start()
	p.B.Await(func(s *v1.StatusResponse) bool {
		return strings.HasPrefix(s.Summary, "This machine is a clone of b, which is running at 127.0.0.5.")
	})
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

// TestRestartAndRebootMakeNoClone: neither is taken for a second machine, however fast it is.
func TestRestartAndRebootMakeNoClone(t *testing.T) {
	daemontest.Virtual(t, testRestartAndRebootMakeNoClone)
}

func testRestartAndRebootMakeNoClone(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	for _, boot := range []string{p.B.Boot, "second"} {
		p.B.Await(allIsWell)
		p.B.PowerOff()
		p.B.Boot = boot
		p.B.PowerOn()
	}
	p.B.Await(allIsWell)
	require.Empty(t, eventsOfKind(t, p.A, "clone"))
	require.Empty(t, eventsOfKind(t, p.B, "excluded"))
}

// TestHostWithNewAddressesComesBack: whether it dials its peer's connections or accepts them, and also when both hosts move at once.
func TestHostWithNewAddressesComesBack(t *testing.T) {
	t.Parallel()
	for _, movers := range []string{"a", "b", "ab"} {
		daemontest.RunVirtual(t, movers, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", "ha", 4<<20)
			p.A.Await(allIsWell)
			hosts := slices.DeleteFunc([]*daemontest.Member{p.A, p.B}, func(m *daemontest.Member) bool { return !strings.Contains(movers, m.Name()) })
			for _, m := range hosts {
				m.Stop()
				m.Move(2)
			}
			for _, m := range hosts {
				m.Start()
			}
			p.B.Await(allIsWell)
			p.A.Await(allIsWell)
		})
	}
}

// TestNewAddressesAreNamedAsTheCause: a host that moved and reaches nobody cannot know that the other one is dead.
func TestNewAddressesAreNamedAsTheCause(t *testing.T) {
	daemontest.Virtual(t, testNewAddressesAreNamedAsTheCause)
}

func testNewAddressesAreNamedAsTheCause(t *testing.T) {
	p := daemontest.Start(t)
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		m.Stop()
	}
	p.B.Move(2)
	p.B.Start()
	todo := strings.Join(p.B.Status().GetToDo(), "\n")
	require.Contains(t, todo, "the addresses of b have changed")
	require.NotContains(t, todo, "declare-dead")
}
