package operate

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// A flag that is ignored, or an empty shell variable, could connect a clone to the network or remove a destination.
func TestUsageOfSnapshotsAndDestinations(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "restart")
		for line, want := range map[string]string{
			"snapshot take db --expire=-1h":              "--expire",
			"snapshot take db --expire=60000d":           "--expire",
			"snapshot delete db":                         "either one snapshot or --all",
			"snapshot delete db one --all":               "either one snapshot or --all",
			"snapshot revert db one --timeout=2d":        "between 0 and 24h",
			"snapshot create db":                         "take|list|revert|delete",
			"snapshot list dbb":                          "did you mean db?",
			"clone db new --snapshot=":                   "omit it",
			"clone db new --level=fft":                   `no level "fft"`,
			"destination add nas ":                       "can be empty",
			"backup db":                                  "a VM and a file",
			"backup db --to=":                            "a destination and no file",
			"backup db - --to=nas":                       "a destination and no file",
			"backup db --to=nas --force":                 "--force cannot be used with --to",
			"restore new - --timeout=1s":                 "--timeout cannot be used without --from",
			"restore new x --from=nas --bridge=br1":      "--bridge cannot be used with --from",
			"restore db x --from=nas --disconnected":     "because db exists",
			"restore dbb x --from=nas --discard-present": "because the pool has no VM dbb",
		} {
			_, stderr, code := holdfast(t, p.A.Socket, strings.Split(line, " ")...)
			require.Equal(t, exitUsage, code, line)
			require.Contains(t, stderr, want, line)
		}
		require.Equal(t, "There are no snapshots.\n", succeeds(t, p.A, "snapshot", "list"))
	})
}

func TestRevertWaitsWhenAskedTo(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("a stages", nil)
		_, stderr, code := holdfast(t, g.A.Socket, append(revertToGood, "--when-ready")...)
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, "Not yet: ")
		require.Len(t, find(g.A.Status(), "db").Snapshots, 3, "each revert has kept one")
	})
}

func TestStatusPrintsSnapshotsAndTheirSpace(t *testing.T) {
	at := timestamppb.New(time.Date(2026, 12, 18, 9, 0, 0, 0, time.UTC))
	s := &v1.StatusResponse{
		Vms: []*v1.VM{{Name: "db", Snapshots: []*v1.VMSnapshot{
			{Name: "one", Time: at, Author: "root", Hosts: []string{"a", "b"}, Note: "for the patch"},
			{Name: "two", Time: at, Expires: at, Missing: map[string]string{"b": "it is down"}},
		}}},
		Members: []*v1.Member{{Name: "a", SnapshotBytes: 1 << 30, DiskFreeBytes: new(uint64(5 << 30)), SnapshotReservedBytes: 2 << 30}},
	}
	var out strings.Builder
	a := asking{Terminal: Terminal{Out: &out}}
	a.print(s, true)
	require.Regexp(t, `(?s) 2 snapshots\n.*RESERVED\na +1(\.0)? GiB +5(\.0)? GiB +2(\.0)? GiB\n`, out.String())

	s.Members = nil
	a.print(s, false)
	require.Regexp(t, `db +one .* root +never +a, b +for the patch\ndb +two .*09:00.*09:00.* NO HOST\n\n.*REASON\ndb +two +b +it is down\n`, out.String())
}

func TestSnapshotOfEmptyDisksClaimsNoSharing(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "none")
		require.Contains(t, succeeds(t, g.A, "snapshot", "take", "db", "--dry-run"), "The disks of db are empty")
	})
}
