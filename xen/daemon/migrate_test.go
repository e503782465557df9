package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestMovedAlready: a command to move a VM names the host. So one that comes when somebody else has moved it there does not move it back.
func TestMovedAlready(t *testing.T) { daemontest.Virtual(t, testMovedAlready) }

func testMovedAlready(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	move := &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db"}}}
	submit(t, p.W, move)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	late, err := p.W.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandMigrate, VM: 1, Node: 2})
	require.NoError(t, err)
	require.Equal(t, model.CodeNotHere, late.Code)
	require.Equal(t, "b", p.W.Status().Vms[0].RunsOn)
	submit(t, p.W, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db", To: "b"}}})
	require.Equal(t, "b", p.W.Status().Vms[0].RunsOn, "it is there already")
	submit(t, p.W, move)
	require.Equal(t, "a", p.W.Status().Vms[0].RunsOn)
}
