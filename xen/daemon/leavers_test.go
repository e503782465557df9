package daemon_test

import (
	"slices"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// carryOut has a member carry out an order.
func carryOut(t *testing.T, m *daemontest.Member, r *v1.DoRequest) {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Do(t.Context(), connect.NewRequest(r))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}

func letLeave(t *testing.T, p *daemontest.Pool, name string) {
	t.Helper()
	carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: name}}})
}

// stopNoticed stops a member, and returns when the others have noticed: any of them may lead.
func stopNoticed(m *daemontest.Member, name string, others ...*daemontest.Member) {
	m.Stop()
	for _, other := range others {
		other.Await(func(s *v1.StatusResponse) bool {
			return slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == name && m.State == v1.Member_SILENT })
		})
	}
}

// votesOn reports whether people are told to keep the machine of a member running.
func votesOn(name string) func(*v1.StatusResponse) bool {
	return func(s *v1.StatusResponse) bool {
		return daemontest.FindToDo(s, "STILL_VOTES", "", name) != nil
	}
}

func onlyMembersVote(s *v1.StatusResponse) bool {
	return daemontest.FindToDo(s, "STILL_VOTES", "", "") == nil
}

// TestMemberThatLeftVotesOn: while its successor is down, the pool can still lose another voter, also after all daemons have started anew.
func TestMemberThatLeftVotesOn(t *testing.T) { daemontest.Virtual(t, testMemberThatLeftVotesOn) }

func testMemberThatLeftVotesOn(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && len(s.ToDo) == 0 })
	decidesWithoutB := func() {
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
		carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}})
		carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Resume{Resume: &v1.AboutMember{Member: "b"}}})
	}
	stopNoticed(c, "c", p.A, p.B, p.W)
	letLeave(t, p, "w")
	stopNoticed(p.B, "b", p.A)
	decidesWithoutB()
	p.A.Await(votesOn("w"))

	p.A.Stop()
	p.W.Stop()
	p.A.Start()
	p.W.Start()
	decidesWithoutB()
	p.A.Await(votesOn("w"))

	p.B.Start()
	c.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 3 && len(s.ToDo) == 0 })
	p.W.Stop()
	stopNoticed(p.B, "b", p.A)
	decidesWithoutB()
}

// TestNumberOfAVoterIsTaken: a new machine under the number of a voter would vote without that one's log.
func TestNumberOfAVoterIsTaken(t *testing.T) { daemontest.Virtual(t, testNumberOfAVoterIsTaken) }

func testNumberOfAVoterIsTaken(t *testing.T) {
	p := daemontest.Start(t)
	c, d := p.Join("c"), p.Join("d")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 5 && len(s.ToDo) == 0 })
	stopNoticed(c, "c", p.A, p.B, p.W, d)
	letLeave(t, p, "w")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && onlyMembersVote(s) })
	letLeave(t, p, "d")
	p.A.Await(votesOn("d"))

	require.Greater(t, p.Join("e").Number(), d.Number())
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 && onlyMembersVote(s) })
}
