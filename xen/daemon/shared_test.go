package daemon_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// A VM on shared storage may run only where a watchdog stops it in time, and this daemon arms none. Other runners of the engine can make one.
func TestNoVMOnSharedStorageStarts(t *testing.T) {
	daemontest.Virtual(t, testNoVMOnSharedStorageStarts)
}

func testNoVMOnSharedStorageStarts(t *testing.T) {
	p := daemontest.Start(t)
	answer, err := p.A.Daemon.Ask(t.Context(), model.Command{
		Kind: model.CommandCreate, VM: 7, Level: model.LevelRestart, Shared: true, Node: 1, Homes: model.Nodes(1, 2),
		Number: 1, Data: `{"name": "db", "config": "name = 'db'"}`,
	})
	require.NoError(t, err)
	require.Equal(t, model.NoticeDone, answer.Kind, answer.Detail)
	for _, m := range []*daemontest.Member{p.A, p.B} { // the second host tries when the first could not
		require.Eventually(t, func() bool {
			said, err := daemontest.Client(m.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{About: "db", All: true}))
			require.NoError(t, err)
			return slices.ContainsFunc(said.Msg.Events, func(e *v1.Event) bool {
				return strings.Contains(e.Text, "the hypervisor could not create the instance")
			})
		}, time.Minute, 100*time.Millisecond)
		domain, err := m.Host.Find("db")
		require.NoError(t, err)
		require.Nil(t, domain)
	}
}
