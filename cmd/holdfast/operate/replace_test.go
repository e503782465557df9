package operate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestDeadHostIsReplaced: a host is lost for good, and a new one takes its place, as the manual says.
func TestDeadHostIsReplaced(t *testing.T) { daemontest.Virtual(t, testDeadHostIsReplaced) }

func testDeadHostIsReplaced(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	counted(t, p, &last)
	p.B.PowerOff()
	p.A.Await(func(s *v1.StatusResponse) bool { return !s.Redundant })
	p.Join("c")
	_, _, code := holdfast(t, p.A.Socket, "leave", "b", "--when-ready")
	require.Zero(t, code)
	p.A.Await(func(s *v1.StatusResponse) bool {
		return s.Redundant && len(s.Members) == 3 && s.Vms[0].OtherCopy == "c"
	})
	counted(t, p, &last)
	out, _, _ := holdfast(t, p.A.Socket, "events")
	require.Contains(t, out, "c has joined the pool.", "by its name, which the pool's log has a moment later than the member")
	require.Regexp(t, `(?m)^\S+ +b has left the pool\.$`, out, "by its name, which the pool's log no longer has")
}

// TestDeadWitnessIsReplaced: the same for the witness.
func TestDeadWitnessIsReplaced(t *testing.T) { daemontest.Virtual(t, testDeadWitnessIsReplaced) }

func testDeadWitnessIsReplaced(t *testing.T) {
	p := daemontest.Start(t)
	p.W.PowerOff()
	p.A.Await(func(s *v1.StatusResponse) bool { return memberOf(s, "w").State == v1.Member_SILENT })
	out, _, code := holdfast(t, p.B.Socket, "leave", "w")
	require.Zero(t, code)
	require.Contains(t, out, "w has left the pool.")
	out, _, _ = holdfast(t, p.A.Socket, "events")
	require.Contains(t, out, "The witness w is unreachable on all links.")
	out, _, _ = holdfast(t, p.A.Socket, "status")
	require.Contains(t, out, "holdfast invite witness NAME")
	_, _, code = holdfast(t, p.A.Socket, "invite", "witness", "w2")
	require.Zero(t, code)
}

func TestLeaveAsksOnATerminal(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		leave := func(typed string) error {
			var screen strings.Builder
			cmd := leaveCommand(Terminal{In: strings.NewReader(typed), Out: &screen, Err: &screen, Watched: true, Dial: daemontest.Client})
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			cmd.SetArgs([]string{"w", "--socket", p.A.Socket, "--when-ready"})
			err := cmd.ExecuteContext(t.Context())
			require.Contains(t, screen.String(), "Type w to confirm")
			return err
		}
		require.ErrorContains(t, leave("no\n"), "nothing was changed")
		require.Len(t, p.A.Status().Members, 3)
		require.NoError(t, leave("w\n"))
		require.Len(t, p.A.Status().Members, 2)
	})
}
