package daemon_test

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestOrdersOnce: whoever lost the answer to an order asks again, and nothing is done twice.
func TestOrdersOnce(t *testing.T) { daemontest.Virtual(t, testOrdersOnce) }

func testOrdersOnce(t *testing.T) {
	p := daemontest.Start(t)
	client := daemontest.Client(p.A.Socket)
	do := func(r *v1.DoRequest) *v1.DoResponse {
		t.Helper()
		answer, err := client.Do(t.Context(), connect.NewRequest(r))
		require.NoError(t, err)
		require.Equal(t, r.OrderId, answer.Msg.OrderId)
		return answer.Msg
	}
	protect := &v1.Protect{Vm: "db", Level: "ft", Config: "name = \"db\"\ntype = \"pvh\"", Boot: true}
	require.Equal(t, v1.DoResponse_DONE, do(&v1.DoRequest{OrderId: "1", Order: &v1.DoRequest_Protect{Protect: protect}}).State)
	var seen *v1.VM
	p.A.Await(func(s *v1.StatusResponse) bool {
		seen = s.Vms[0]
		return seen.State == v1.VM_REDUNDANT
	})

	migrate := &v1.DoRequest{OrderId: "2", Expect: seen.Revision, Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db"}}}
	first := do(migrate)
	require.Equal(t, v1.DoResponse_DONE, first.State, first.Text)
	require.Equal(t, first.Text, do(migrate).Text)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_REDUNDANT })

	migrate.OrderId = "3"
	late := do(migrate)
	require.Equal(t, v1.DoResponse_REFUSED, late.State, "the giver has not seen that it moved")
	require.Equal(t, "CHANGED", late.Code)
	forget := do(&v1.DoRequest{Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: "db"}}, Confirm: "db"})
	require.Equal(t, "INVALID", forget.Code, "it wants the revision too")
	require.Equal(t, "INVALID", do(&v1.DoRequest{OrderId: "4"}).Code, "no order at all")
}
