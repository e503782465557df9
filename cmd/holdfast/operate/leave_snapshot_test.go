package operate

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestUnreachableHostDoesNotLeaveWithTheOnlyCopyOfASnapshot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		hearsAll(g.Join("c"))
		require.NoError(t, os.RemoveAll(g.B.Copies(".snapshots")))
		require.NoError(t, os.WriteFile(g.B.Copies(".snapshots"), nil, 0o600)) // so b cannot store any
		succeeds(t, g.A, "snapshot", "take", "db", "good")
		g.B.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").Snapshots) == 1 })
		g.A.PowerOff()
		g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "db").RunsOn == "b" })
		awaitSilent(g.B, "a")
		require.Contains(t, isRefused(t, g.B, "leave", "a"), "would leave the pool with a: good of db. Bring a back")

		succeeds(t, g.B, "snapshot", "delete", "db", "good", "--confirm", "db")
		succeeds(t, g.B, "leave", "a", "--when-ready")
		awaitLeft(g.B, "a")
	})
}
