package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestOnlyAdministratorsSupplyConfigurations: a configuration names what root opens and runs. Operators still change levels.
func TestOnlyAdministratorsSupplyConfigurations(t *testing.T) {
	daemontest.Virtual(t, testOnlyAdministratorsSupplyConfigurations)
}

func testOnlyAdministratorsSupplyConfigurations(t *testing.T) {
	p := daemontest.Start(t)
	named := false // the file, with --from
	asOperator := func(vm, level string, boot, dryRun bool) *v1.DoResponse {
		t.Helper()
		config := "name = '" + vm + "'\ntype = 'pvh'\nmemory = 1\nkernel = '" + p.A.Image("kernel") + "'\n"
		command := &v1.DoRequest{DryRun: dryRun, Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: vm, Level: level, Config: config, Boot: boot, ConfigIsDefault: !named}}}
		answer, err := p.A.Daemon.Operators().Do(t.Context(), api.Principal{Name: "operator", Role: api.Operator}, command)
		require.NoError(t, err)
		return answer
	}
	require.NoError(t, p.A.Host.Start("running"))
	for _, answer := range []*v1.DoResponse{
		asOperator("new", "restart", true, false), asOperator("new", "restart", true, true), asOperator("running", "restart", false, false),
	} {
		require.Equal(t, v1.DoResponse_REFUSED, answer.State, answer.Text)
		require.Contains(t, answer.Text, "requires an administrator")
		require.Contains(t, answer.Next, "sudo holdfast protect")
	}
	require.Empty(t, p.A.Status().Vms)

	p.A.Protect("db", "ha")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	answer := asOperator("db", "ft", false, false)
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	require.Contains(t, answer.Text, "configuration file was not read")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && s.Vms[0].Level == "ft" })
	require.Contains(t, p.B.Host.Config("db"), "name = 'db'")
	require.NotContains(t, p.B.Host.Config("db"), "kernel")

	named = true
	answer = asOperator("db", "ha", false, false)
	require.Equal(t, v1.DoResponse_REFUSED, answer.State, answer.Text)
	require.Contains(t, answer.Text, "differs in kernel")
}
