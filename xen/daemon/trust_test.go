package daemon_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func keyIsRevoked(s *v1.StatusResponse) bool {
	return strings.Contains(s.Summary, "its key is revoked")
}

// TestMemberThatLeftIsShutOut: its open connections end and its requests fail, also on a member that has it among its contacts and restarts.
func TestMemberThatLeftIsShutOut(t *testing.T) { daemontest.Virtual(t, testMemberThatLeftIsShutOut) }

func testMemberThatLeftIsShutOut(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	c.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && len(s.ToDo) == 0 })
	require.NoError(t, p.B.Daemon.QueryPeer(t.Context(), c.Number()))
	open, err := p.B.Daemon.DialStream(t.Context(), c.Number())
	require.NoError(t, err)
	defer open.Close()

	letLeave(t, p, "b")
	c.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 3 })
	require.Error(t, p.B.Daemon.QueryPeer(t.Context(), c.Number()))
	require.NoError(t, open.SetDeadline(time.Now().Add(time.Minute)))
	_, err = open.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	p.B.Await(keyIsRevoked)

	c.Stop()
	c.Start()
	require.Error(t, p.B.Daemon.QueryPeer(t.Context(), c.Number()))
	c.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 })
}

// TestMemberThatLeftWhileDownIsTold: it never reads that in the log, and must not take the others for dead.
func TestMemberThatLeftWhileDownIsTold(t *testing.T) {
	daemontest.Virtual(t, testMemberThatLeftWhileDownIsTold)
}

func testMemberThatLeftWhileDownIsTold(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	c.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && len(s.ToDo) == 0 })
	stopNoticed(c, "c", p.A, p.B, p.W)
	letLeave(t, p, "c")
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		m.Await(func(*v1.StatusResponse) bool { // until the grace period is over
			return strings.Contains(m.Daemon.QueryPeer(t.Context(), c.Number()).Error(), "has no address")
		})
	}
	c.Start()
	c.Await(keyIsRevoked)
	require.NotContains(t, strings.Join(c.Status().ToDo, "\n"), "declare-dead")
}

// TestVoterThatLeftOnlyVotes: the pool decides with it, and takes none of its requests.
func TestVoterThatLeftOnlyVotes(t *testing.T) { daemontest.Virtual(t, testVoterThatLeftOnlyVotes) }

func testVoterThatLeftOnlyVotes(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && len(s.ToDo) == 0 })
	stopNoticed(c, "c", p.A, p.B, p.W)
	letLeave(t, p, "w")
	stopNoticed(p.B, "b", p.A)
	p.A.Await(votesOn("w"))
	require.Error(t, p.W.Daemon.QueryPeer(t.Context(), p.A.Number()))
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}})
}
