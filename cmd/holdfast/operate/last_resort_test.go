package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestWorstNight: the host of a guest and the witness are lost at once. Nobody may go on by himself, a person decides, and nothing that was told
// is forgotten. When the others are back the pool is whole again.
func TestWorstNight(t *testing.T) { daemontest.Virtual(t, testWorstNight) }

func testWorstNight(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	for range 10 {
		counted(t, p, &last)
	}
	_, errs, code := holdfast(t, p.B.Socket, "declare-dead", "a", "--confirm", "a")
	require.Equal(t, exitRefused, code, "a is alive")
	require.Contains(t, errs, "Refused, nothing was changed")

	p.W.Stop()
	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
	out, _, code := holdfast(t, p.B.Socket, "status")
	require.Equal(t, exitNoAnswer, code)
	require.Contains(t, out, "holdfast declare-dead")
	out, _, code = holdfast(t, p.B.Socket, "declare-dead", "a", "--dry-run")
	require.Zero(t, code)
	require.Contains(t, out, "db   fails over: the copy here is in sync, as far as b knows")
	_, errs, code = holdfast(t, p.B.Socket, "declare-dead", "a", "--confirm", "b")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "b is not a; nothing was changed")
	out, _, code = holdfast(t, p.B.Socket, "declare-dead", "a", "--confirm", "a")
	require.Zero(t, code)
	require.Contains(t, out, "a is declared dead")
	for range 10 {
		counted(t, p, &last)
	}

	p.W.Start()
	p.A.PowerOn()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	counted(t, p, &last)
}

// TestWithoutAWitness: what is told of one VM is as true as what is told of the pool. With the witness lost, neither host may fail.
func TestWithoutAWitness(t *testing.T) { daemontest.Virtual(t, testWithoutAWitness) }

func testWithoutAWitness(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	_, _, code := holdfast(t, p.B.Socket, "status", "db")
	require.Zero(t, code)
	p.W.Stop()
	p.B.Await(func(s *v1.StatusResponse) bool { return !s.Redundant })
	out, _, code := holdfast(t, p.B.Socket, "status", "db")
	require.Equal(t, exitRefused, code)
	require.Contains(t, out, "Both copies of db are in sync, but if a host fails now, db is blocked: the pool would lose quorum.\n")
	out, _, code = holdfast(t, p.A.Socket, "protect", "db", "ft")
	require.Zero(t, code, "more cannot be done about the VM")
	require.Contains(t, out, "the pool would lose quorum")
}

// TestCopyThatMayBeOld: a host that was off itself cannot know what the others did without it, and says so before it goes on alone.
func TestCopyThatMayBeOld(t *testing.T) { daemontest.Virtual(t, testCopyThatMayBeOld) }

func testCopyThatMayBeOld(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.W.Stop()
	p.A.PowerOff()
	p.B.PowerOff()
	p.B.PowerOn()
	p.B.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
	_, errs, code := holdfast(t, p.B.Socket, "declare-dead", "a", "--confirm", "a")
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, "has reached no other member since it started")
	require.Contains(t, errs, "Next:  holdfast force-start db --on b --no-wait --within 10m\n")
	_, _, code = holdfast(t, p.B.Socket, "force-start", "db", "--on", "b", "--no-wait", "--within", "10m", "--confirm", "db")
	require.Zero(t, code)
	out, _, code := holdfast(t, p.B.Socket, "declare-dead", "a", "--confirm", "a")
	require.Zero(t, code)
	require.Contains(t, out, "a is declared dead")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
}

// TestHostThatIsReplaced: another host takes the place of one that is to go, and the guest runs on meanwhile.
func TestHostThatIsReplaced(t *testing.T) { daemontest.Virtual(t, testHostThatIsReplaced) }

func testHostThatIsReplaced(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	counted(t, p, &last)
	c := p.Join("c")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Members) == 4 })
	_, errs, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--second", "c")
	require.Equal(t, exitRefused, code, "it is not that order which moves a copy")
	require.Contains(t, errs, "Next:  holdfast move-copy db --from b --to c\n")
	_, _, code = holdfast(t, p.A.Socket, "protect", "db", "ft", "--second", "b")
	require.Zero(t, code)
	_, errs, code = holdfast(t, p.A.Socket, "move-copy", "db", "--from", "b", "--to", "x")
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, `no host "x"`)
	require.Contains(t, isRefused(t, p.A, "move-copy", "db", "--from", "a", "--to", "c"), "is on b, not on a")
	out, _, code := holdfast(t, p.A.Socket, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready")
	require.Zero(t, code)
	require.Contains(t, out, "The second copy of db is on c.")
	out, _, code = holdfast(t, p.A.Socket, "leave", "b")
	require.Zero(t, code)
	require.Contains(t, out, "b has left the pool.")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	counted(t, p, &last)
	p.A.PowerOff()
	counted(t, p, &last)
	c.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "c" })
}
