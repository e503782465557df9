package daemon_test

import (
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

const (
	usual = "bfebfbff:77faf3ff:2c100800:00000121:0000000f:009c6fbf:00000000:00000100"
	other = "178bf3ff:f6d8320b:2e500800:244033ff:0000000f:209c01a9:00000000:00000500"
)

// is gives a host another processor.
func is(m *daemontest.Member, processor string) {
	m.Host.Change(func(machine *hypervisor.Machine) { machine.Processor = processor })
}

// TestCopyGoesWhereItCanRun: a guest's memory is of no use to a host with another processor, so its second copy is not moved there. If it lies on such a host
// already, people are told.
func TestCopyGoesWhereItCanRun(t *testing.T) { daemontest.Virtual(t, testCopyGoesWhereItCanRun) }

func testCopyGoesWhereItCanRun(t *testing.T) {
	p := daemontest.Start(t)
	c := p.Join("c")
	is(p.A, usual)
	is(p.B, usual)
	is(c, other)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool {
		silent := slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.State == v1.Member_SILENT })
		return len(s.Members) == 4 && !silent && len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT
	})

	command := &v1.DoRequest{Order: &v1.DoRequest_MoveCopy{MoveCopy: &v1.MoveCopy{Vm: "db", From: "b", To: "c"}}}
	answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(command))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_REFUSED, answer.Msg.State)
	require.Contains(t, answer.Msg.Text, "the processors of a and c are incompatible")

	tells := func(s *v1.StatusResponse) bool {
		return daemontest.FindToDo(s, "UNFIT_FOR_FT", "", "") != nil
	}
	status := func() *v1.StatusResponse {
		s, err := daemontest.Client(p.A.Socket).Status(t.Context(), connect.NewRequest(&v1.StatusRequest{}))
		require.NoError(t, err)
		return s.Msg
	}
	require.False(t, tells(status()))
	is(p.B, other)
	command = &v1.DoRequest{DryRun: true, Order: command.Order} // it asks all hosts anew
	_, err = daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(command))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return tells(status()) }, 20*time.Second, 100*time.Millisecond)
}

// TestPoolMovesCopyWhereItCanRun: when a host leaves, the pool itself gives a guest's memory to one on which the guest can go on, and to no other.
func TestPoolMovesCopyWhereItCanRun(t *testing.T) {
	daemontest.Virtual(t, testPoolMovesCopyWhereItCanRun)
}

func testPoolMovesCopyWhereItCanRun(t *testing.T) {
	p := daemontest.Start(t)
	c, _ := p.Join("c"), p.Join("e")
	c.Host.Change(func(machine *hypervisor.Machine) { machine.Xen = "4.18.0" })
	c.Stop()
	c.Start() // it looks at its machine then
	p.A.Await(func(s *v1.StatusResponse) bool {
		silent := slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.State == v1.Member_SILENT })
		return len(s.Members) == 5 && !silent && daemontest.FindToDo(s, "VERSIONS_DIFFER", "", "c") != nil
	})
	command := func(o *v1.DoRequest) {
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(o))
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	}
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	command(&v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "b"}}})
	p.A.Await(func(s *v1.StatusResponse) bool {
		return vmOf(s, "db").State == v1.VM_REDUNDANT && vmOf(s, "db").OtherCopy != "b"
	})
	require.Equal(t, "e", vmOf(p.A.Status(), "db").OtherCopy)
}
