package manage_test

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func do(t *testing.T, m *daemontest.Member, r *v1.DoRequest) *v1.DoResponse {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Do(t.Context(), connect.NewRequest(r))
	require.NoError(t, err)
	return answer.Msg
}

func TestEventsDoNotQuoteAConfiguration(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		a := daemontest.Start(t).A
		a.Protect("db", "ha")
		a.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
		const broken = "name = 'db'\nvncpasswd = hunter2\n"
		const iscsi = "name = 'web'\ntype = 'pvh'\nmemory = 2\ndisk = [ 'script=block-iscsi,vdev=xvda,target=iqn=x:hunter2' ]\n"
		for _, r := range []*v1.DoRequest{
			{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "web", Level: "ha", Config: iscsi, Boot: true}}},
			{Order: &v1.DoRequest_Configure{Configure: &v1.Configure{Vm: "db", Config: broken}}},
			{Order: &v1.DoRequest_ImportVm{ImportVm: &v1.Import{Vm: "web", Level: "ha", Config: iscsi}}},
		} {
			require.Equal(t, v1.DoResponse_REFUSED, do(t, a, r).State)
		}
		level := &v1.Protect{Vm: "db", Level: "restart", Config: broken, ConfigIsDefault: true}
		answer := do(t, a, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: level}})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		require.Contains(t, answer.Text, "The pool keeps its configuration")

		events, err := daemontest.Client(a.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
		require.NoError(t, err)
		require.Contains(t, events.Msg.String(), "db has level restart.")
		require.NotContains(t, events.Msg.String(), "The pool keeps its configuration")
		require.NotContains(t, events.Msg.String(), "hunter2")
	})
}
