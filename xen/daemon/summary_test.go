package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// A VM that is switched off is still protected, unless its level is none.
func TestSummaryWhileAllVMsAreOff(t *testing.T) { daemontest.Virtual(t, testSummaryWhileAllVMsAreOff) }

func testSummaryWhileAllVMsAreOff(t *testing.T) {
	p := daemontest.Start(t)
	for _, step := range []struct{ vm, level, want string }{
		{"scratch", "none", "Any one host may fail, but no VM is protected yet."},
		{"db", "ha", "Any one host may fail: all protected VMs are switched off."},
	} {
		p.A.Protect(step.vm, step.level)
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		stop := &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: step.vm}}}
		answer, err := p.A.Daemon.Operators().Do(t.Context(), api.Principal{Name: "root", Role: api.Admin}, stop)
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && s.Summary == step.want })
	}
}
