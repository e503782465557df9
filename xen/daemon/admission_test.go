package daemon_test

import (
	"math"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// TestAdmissionSkipsNoHostSilently: a host that cannot be checked is a reason to refuse, or is named in the answer.
func TestAdmissionSkipsNoHostSilently(t *testing.T) {
	daemontest.Virtual(t, testAdmissionSkipsNoHostSilently)
}

func testAdmissionSkipsNoHostSilently(t *testing.T) {
	p := daemontest.Start(t)
	protect := func(r *v1.Protect) *v1.DoResponse { return submitProtect(t, p.A, r) }
	p.A.Protect("db", "ha")
	p.A.Await(allIsWell)

	p.B.Host.Fail(memory.Preparing, math.MaxInt)
	require.Contains(t, protect(&v1.Protect{Vm: "db", Level: "ft"}).Text, "b could not boot db", "an order without a file is checked as well")
	p.B.Host.Fail(memory.Preparing, 0)

	p.B.Host.Fail(memory.Describing, math.MaxInt)
	for _, r := range []*v1.Protect{{Vm: "db", Level: "ft"}, {Vm: "web", Level: "ft", Config: "name = 'web'\ntype = 'pvh'\nmemory = 1\n", Boot: true}} {
		answer := protect(r)
		require.Equal(t, "NO_ANSWER", answer.Code, answer.Text)
		require.Contains(t, answer.Text, "b did not report its memory")
	}
	require.Equal(t, v1.DoResponse_DONE, protect(&v1.Protect{Vm: "db", Level: "restart"}).State, "a lower level needs nothing of b")

	stopNoticed(p.B, "b", p.A, p.W)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	answer := protect(&v1.Protect{Vm: "db", Level: "ft"})
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	require.Contains(t, answer.Text, "b is unreachable, so it was not checked")
}

func TestNewVMGetsASecondHostThatWasChecked(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		for _, m := range []*daemontest.Member{p.Join("c"), p.A} { // a new member is listed before it is connected
			m.Await(func(s *v1.StatusResponse) bool {
				return s.Redundant && len(s.Members) == 4 && len(s.ToDo) == 0 && s.Members[3].Protocol > 1
			})
		}
		p.B.Host.Fail(memory.Describing, math.MaxInt)
		p.A.Protect("db", "ha")
		require.Equal(t, "c", p.A.Status().Vms[0].OtherCopy, "b may lack the VM's bridge, or the space for its disks")
	})
}

// TestAdmissionAsksAgain: one answer that is missing refuses no order.
func TestAdmissionAsksAgain(t *testing.T) { daemontest.Virtual(t, testAdmissionAsksAgain) }

func testAdmissionAsksAgain(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Host.Fail(memory.Describing, 2)
	p.A.Protect("db", "ft")
	p.A.Await(allIsWell)
}

func TestOnlyAVMThatHadSyntheticTimersAtFTKeepsThem(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const plain, timers, advice = "name = 'db'\ntype = 'hvm'\nmemory = 1\n", "\nviridian = [ 'all' ]\n", `"!stimer", "!synic"`
		p := daemontest.Start(t)
		do := func(r *v1.DoRequest) *v1.DoResponse {
			answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(r))
			require.NoError(t, err)
			return answer.Msg
		}
		level := func(level string) *v1.DoRequest {
			return &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: level}}}
		}
		configure := func(config string) *v1.DoRequest {
			return &v1.DoRequest{Order: &v1.DoRequest_Configure{Configure: &v1.Configure{Vm: "db", Config: config}}}
		}
		submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ha", Config: plain, Boot: true}}})
		submit(t, p.A, configure(plain+timers))
		submit(t, p.A, level("ft"))
		require.Contains(t, do(configure(plain+timers+"vcpus = 2\n")).Text, advice)
		submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
		started := do(&v1.DoRequest{Order: &v1.DoRequest_Start{Start: &v1.AboutVM{Vm: "db"}}})
		require.Contains(t, started.Text, "PREVIOUS configuration", "the timers were pending before the level was raised")
		require.Contains(t, started.Text, advice)

		require.NoError(t, p.A.Daemon.AppendConfig("db", timers))
		require.Contains(t, p.A.AwaitToDo("UNFIT_FOR_FT", "db", "").Text, advice)
		submit(t, p.A, configure(plain+timers+"vcpus = 2\n"))
		submit(t, p.A, level("ha"))
		p.A.Await(allIsWell)
		require.Contains(t, do(level("ft")).Text, advice)

		restored := &v1.Import{Vm: "old", Level: "ft", Config: plain + timers, Disks: []*v1.ImportDisk{{Name: "xvda", Bytes: 1 << 20}}}
		answer := do(&v1.DoRequest{DryRun: true, Order: &v1.DoRequest_ImportVm{ImportVm: restored}})
		require.Equal(t, v1.DoResponse_POSSIBLE, answer.State, answer.Text)
	})
}
