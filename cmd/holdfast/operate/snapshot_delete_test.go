package operate

import (
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// slowTypist answers a prompt after something else has happened.
type slowTypist struct {
	meanwhile func()
	answer    string
}

func (s slowTypist) Read(b []byte) (int, error) {
	s.meanwhile()
	return copy(b, s.answer+"\n"), nil
}

func TestDeleteAllKeepsASnapshotTakenAtThePrompt(t *testing.T) {
	for name, confirmed := range map[string][]string{"none before": nil, "two before": {"first", "second"}} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", "none", 1<<20)
			awaitDB(p.A, v1.VM_UNPROTECTED)
			for _, snapshot := range confirmed {
				succeeds(t, p.A, "snapshot", "take", "db", snapshot)
			}
			var screen strings.Builder
			keyboard := slowTypist{meanwhile: func() { succeeds(t, p.A, "snapshot", "take", "db", "late") }, answer: "db"}
			cmd := snapshotDeleteCommand(Terminal{In: keyboard, Out: &screen, Err: &screen, Watched: true, Dial: daemontest.Client})
			cmd.SetArgs([]string{"db", "--all", "--socket", p.A.Socket})
			require.NoError(t, cmd.ExecuteContext(t.Context()))

			left := find(p.A.Status(), "db").Snapshots
			require.Len(t, left, 1)
			require.Equal(t, "late", left[0].Name)
			require.Contains(t, screen.String(), "were not confirmed, and are kept: late.")

			// The command line of an earlier release does not say what it has shown.
			all := &v1.DoRequest_DeleteSnapshot{DeleteSnapshot: &v1.DeleteSnapshot{Vm: "db", All: true}}
			answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: all, Confirm: "db"}))
			require.NoError(t, err)
			require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
			require.Empty(t, snapshotFolders(p.A))
		})
	}
}

func TestDeleteAllWithoutSnapshots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "none", 1<<20)
		awaitDB(p.A, v1.VM_UNPROTECTED)
		require.Contains(t, succeeds(t, p.A, "snapshot", "delete", "db", "--all", "--dry-run"), "db has no snapshots")
		require.Contains(t, succeeds(t, p.A, "snapshot", "delete", "db", "--all", "--confirm", "db"), "db has no snapshots")
	})
}
