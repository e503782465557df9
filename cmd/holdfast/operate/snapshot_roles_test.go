package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestOperatorCannotLoseSnapshots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "none")
		asOperator := func(r *v1.DoRequest) string {
			answer, err := g.B.Daemon.Operators().Do(t.Context(), api.Principal{Name: "ann", Role: api.Operator}, r)
			require.NoError(t, err)
			return answer.Text
		}
		set := func(name, key, value string) string {
			return asOperator(&v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: name, Policy: map[string]string{key: value}}}})
		}
		const denied, done = "requires an administrator", "now has"
		require.Contains(t, set("db", "snapshot-expiry", "10s"), denied)
		require.Contains(t, set("db", "group", "lab"), done)
		require.Contains(t, set("lab", "snapshot-expiry", "10s"), denied)

		succeeds(t, g.B, "set", "lab", "snapshot-expiry=1h")
		require.Contains(t, set("db", "start-order", "1"), done)
		require.Contains(t, set("db", "snapshot-expiry", "30m"), denied)
		require.Contains(t, set("db", "snapshot-expiry", "2h"), done)
		require.Contains(t, set("db", "snapshot-expiry", "default"), denied)
		succeeds(t, g.B, "set", "db", "snapshot-expiry=default")
		require.Contains(t, set("db", "group", "none"), done)
		require.Contains(t, set("db", "group", "lab"), denied)

		succeeds(t, g.A, "snapshot", "take", "db", "first")
		leave := func(host string) string {
			return asOperator(&v1.DoRequest{DryRun: true, Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: host}}})
		}
		require.NotContains(t, leave("a"), denied)
		g.B.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").Snapshots) == 1 })
		g.A.PowerOff()
		awaitSilent(g.B, "a")
		require.Contains(t, leave("a"), "would leave the pool with a")
		require.NotContains(t, leave("w"), denied)
	})
}
