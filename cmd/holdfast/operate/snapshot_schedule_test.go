package operate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/testbed/daemontest"
)

// awaitScheduledSnapshot waits until a host has taken a snapshot of db after now, and the schedule has kept some number of its own.
func awaitScheduledSnapshot(at *daemontest.Member, host string, kept int) (scheduled []*v1.VMSnapshot) {
	now := time.Now()
	at.Await(func(s *v1.StatusResponse) bool {
		scheduled = nil
		for _, snapshot := range find(s, "db").Snapshots {
			if snapshot.Scheduled {
				scheduled = append(scheduled, snapshot)
			}
		}
		last := find(s, "db").SnapshotSchedule.GetLast()
		return last.GetHost() == host && last.Time.AsTime().After(now) && len(scheduled) == kept
	})
	return scheduled
}

func TestSnapshotScheduleFollowsItsVM(t *testing.T) {
	daemontest.Virtual(t, testSnapshotScheduleFollowsItsVM)
}

func testSnapshotScheduleFollowsItsVM(t *testing.T) {
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: t.TempDir()}}), "ha")
	g.serves(g.A, blocks{"A": diskBlocks})
	succeeds(t, g.W, "snapshot", "take", "db", "scheduled-by-hand")
	succeeds(t, g.W, "set", "db", "snapshot-every=20s", "snapshot-keep=2", "snapshot-expiry=10s", "backup-to=nas", "backup-every=20s")
	time.Sleep(2 * time.Minute)
	onBoth := awaitScheduledSnapshot(g.W, "a", 2)
	require.Equal(t, []string{"a", "b"}, onBoth[1].Hosts)
	require.Nil(t, onBoth[1].Expires)
	awaitBackup(g.W, "a")
	require.Regexp(t, `(?s)every 20s from 00:00 +2 .*the schedule +by snapshot-keep`, succeeds(t, g.W, "status", "db"))

	g.writes(g.A, "B", 128)
	g.A.PowerOff()
	time.Sleep(2 * time.Minute)
	kept := awaitScheduledSnapshot(g.W, "b", 3)
	require.Equal(t, []string{"a", "b"}, kept[0].Hosts, "a keeps the last one that it has")
	g.A.PowerOn()
	g.serves(g.B, lastWritten)
	time.Sleep(time.Minute)
	kept = awaitScheduledSnapshot(g.W, "b", 2)

	g.writes(g.B, "C", 64)
	succeeds(t, g.W, "snapshot", "revert", "db", kept[1].Name, "--confirm", "db", "--when-ready")
	g.serves(g.B, lastWritten)

	require.Contains(t, succeeds(t, g.W, "set", "db", "snapshot-every=off"), "No snapshots of db are taken or pruned")
	time.Sleep(time.Minute)
	v := find(g.W.Status(), "db")
	require.Nil(t, v.SnapshotSchedule)
	require.Equal(t, "scheduled-by-hand", v.Snapshots[0].Name)
	time.Sleep(time.Minute)
	require.Equal(t, len(v.Snapshots), len(find(g.W.Status(), "db").Snapshots))
}

func TestSnapshotScheduleAtTheLimit(t *testing.T) {
	daemontest.Virtual(t, testSnapshotScheduleAtTheLimit)
}

func testSnapshotScheduleAtTheLimit(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "none")
	for i := range snapshots.MaxPerVM - 1 {
		succeeds(t, g.A, "snapshot", "take", "db", fmt.Sprint("manual-", i))
	}
	succeeds(t, g.W, "set", "db", "snapshot-every=10s", "snapshot-keep=1")
	only := awaitScheduledSnapshot(g.W, "a", 1)[0]
	require.Contains(t, g.W.AwaitToDo("SNAPSHOT_FAILING", "db", "").Text, "cannot be taken on a: db has reached the limit of 32 snapshots")
	awaitEvent(t, g.A, "a could not take a scheduled snapshot of db: db has reached the limit")
	time.Sleep(5 * time.Minute)
	awaitEvent(t, g.W, "The scheduled snapshot of db is overdue.")
	require.Contains(t, metricsOf(g.W), `holdfast_vm_snapshot_overdue{pool="plant",vm="db"} 1`)
	require.Contains(t, succeeds(t, g.W, "snapshot", "list"), only.Name, "none is deleted to make room")
	require.Nil(t, find(g.W.Status(), "db").Backups)

	succeeds(t, g.W, "snapshot", "delete", "db", "manual-0", "--confirm", "db")
	require.NotEqual(t, only.Id, awaitScheduledSnapshot(g.W, "a", 1)[0].Id)
	require.Empty(t, find(g.W.Status(), "db").SnapshotSchedule.Failure)
}

func TestWhoMayScheduleSnapshots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		asOperator := func(key, value string) string {
			r := &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "db", Policy: map[string]string{key: value}}}}
			answer, err := g.B.Daemon.Operators().Do(t.Context(), api.Principal{Name: "ann", Role: api.Operator}, r)
			require.NoError(t, err)
			return answer.Text
		}
		succeeds(t, g.W, "set", "db", "group=clinic")
		succeeds(t, g.W, "set", "clinic", "snapshot-every=1h", "snapshot-keep=24")
		require.Contains(t, isRefused(t, g.W, "set", "db", "snapshot-keep-daily=7"), "add up to 31 for db. Use at most 30.")
		require.Contains(t, asOperator("snapshot-keep", "1"), "requires an administrator")
		require.Contains(t, asOperator("group", "none"), "requires an administrator")
		awaitScheduledSnapshot(g.W, "a", 1)
		require.Contains(t, succeeds(t, g.W, "set", "clinic", "snapshot-keep=2"), "are deleted once the next one is taken")
	})
}
