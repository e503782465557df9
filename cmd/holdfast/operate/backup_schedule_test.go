package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// startWithDestinations returns a pool whose hosts have some destinations for backups.
func startWithDestinations(t *testing.T, destinations member.Destinations) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.Backups, p.B.Backups = destinations, destinations
	restart(p.A, p.B)
	return p
}

// awaitBackup waits until a member knows that a host has stored a backup of db that shows a later instant than now.
func awaitBackup(at *daemontest.Member, host string) (last *v1.Backups_Stored) {
	now := time.Now()
	at.Await(func(s *v1.StatusResponse) bool {
		last = find(s, "db").GetBackups().GetLast()
		return last.GetHost() == host && last.Time.AsTime().After(now)
	})
	return last
}

func TestScheduleFollowsItsVM(t *testing.T) { daemontest.Virtual(t, testScheduleFollowsItsVM) }

func testScheduleFollowsItsVM(t *testing.T) {
	folder := t.TempDir()
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: folder}}), "ha")
	newest := func() blocks { return blocksIn(t, filepath.Join(folder, slices.Max(filesIn(t, folder, "*.tar")))) }
	succeeds(t, g.W, "set", "db", "group=clinic")
	require.Contains(t, succeeds(t, g.W, "set", "clinic", "backup-to=nsa", "--dry-run"),
		"Backups fail, because the pool has no destination nsa. Did you mean nas? To add one, choose Add destination")
	require.NotContains(t, succeeds(t, g.W, "set", "clinic", "backup-to=nas", "backup-every=20s", "backup-keep=2"), "Backups fail")
	awaitBackup(g.W, "a")
	require.Equal(t, blocks{"A": diskBlocks}, newest())

	g.writes(g.A, "B", 128)
	g.A.PowerOff()
	awaitBackup(g.W, "b")
	require.Equal(t, lastWritten, newest())
	awaitBackup(g.W, "b")
	g.A.PowerOn()
	g.serves(g.B, lastWritten)

	succeeds(t, g.W, "stop", "db")
	awaitBackup(g.W, "b")
	g.B.PowerOff()
	last := awaitBackup(g.W, "a")
	require.Equal(t, lastWritten, newest())
	g.B.PowerOn()

	succeeds(t, g.W, "set", "db", "backup-to=off")
	require.Contains(t, []int{2, 3}, len(filesIn(t, folder, "*")), "a stand-in makes its backup out of turn")
	restart(g.A, g.B, g.W)
	time.Sleep(time.Minute)
	require.Equal(t, last.Time.AsTime(), find(g.B.Status(), "db").Backups.Last.Time.AsTime())
	out, _, _ := holdfast(t, g.B.Socket, "status", "db")
	require.Regexp(t, `off +- +- +`+units.Time(last.Time.AsTime())+`, 2 MiB, in nas on a`, out)

	earlier := filesIn(t, folder, "*")
	succeeds(t, g.W, "forget", "db", "--confirm", "db")
	g.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 0 })
	succeeds(t, g.A, "restore", "db", filepath.Join(folder, earlier[0]), "--confirm", "db")
	require.Nil(t, find(g.A.Status(), "db").Backups, "it is another VM")
	succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-keep=1")
	awaitBackup(g.W, "a")
	require.Subset(t, filesIn(t, folder, "*"), earlier)
}

// The failover comes while the backup waits for its checkpoint, and the next one would be due a day later.
func TestScheduledBackupIsRepeatedAfterAFailover(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := t.TempDir()
		g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: folder}}), "ft")
		g.serves(g.A, blocks{"A": diskBlocks})
		succeeds(t, g.A, "set", "db", "backup-to=nas")
		_, err := g.B.Daemon.Operators().Halt(t.Context(), &v1.HaltRequest{Vm: "db", Stage: string(api.StageReceived)})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return !tries(t, g.A, "backup", "db", "-", "--dry-run") }, 8*time.Second, 500*time.Millisecond)
		require.Empty(t, filesIn(t, folder, "*"))
		g.A.PowerOff()
		_, err = g.B.Daemon.Operators().GoOn(t.Context())
		require.NoError(t, err)

		awaitBackup(g.W, "b")
		require.Len(t, filesIn(t, folder, "*"), 1)
		out, _, _ := holdfast(t, g.W.Socket, "status")
		require.Contains(t, out, "last backup 0m ago")
		require.NotContains(t, out, "the backup of db")
	})
}

func TestFullDestination(t *testing.T) { daemontest.Virtual(t, testFullDestination) }

func testFullDestination(t *testing.T) {
	folder := t.TempDir()
	if err := unix.Mount("none", folder, "tmpfs", 0, "size=5m"); err != nil { // for two backups and a half
		t.Skipf("only root can mount a file system: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(folder, unix.MNT_DETACH)) })
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: folder}}), "ha")
	succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=10s", "backup-keep=2")
	awaitBackup(g.W, "a")
	awaitBackup(g.W, "a")
	earlier := filesIn(t, folder, "*")

	awaitEvent(t, g.A, "a could not store a backup of db in nas: "+folder+": no space left on device.")
	time.Sleep(35 * time.Second)
	require.Contains(t, succeeds(t, g.W, "status"), "to do: the backup of db cannot be stored in nas on a: "+folder+": no space left on device.")
	require.Equal(t, earlier, filesIn(t, folder, "*.tar"))
	for _, name := range earlier {
		require.Equal(t, blocks{"A": diskBlocks}, blocksIn(t, filepath.Join(folder, name)))
	}

	require.NoError(t, unix.Mount("none", folder, "tmpfs", unix.MS_REMOUNT, "size=20m"))
	awaitBackup(g.W, "a")
	require.Empty(t, g.W.Status().ToDo)
}

// At level none, nothing takes over from the VM's host.
func TestOverdueBackup(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "none")
		g.A.PowerOff()
		g.W.Await(func(s *v1.StatusResponse) bool { return s.Majority && find(s, "db").State == v1.VM_NOT_KNOWN })
		require.Contains(t, succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=10s", "--when-ready"), "a could not be asked")
		time.Sleep(5 * time.Minute)
		require.Contains(t, metricsOf(g.W), `holdfast_vm_backup_overdue{pool="plant",vm="db"} 0`)
		awaitEvent(t, g.W, "The scheduled backup of db is overdue.")
		require.Contains(t, metricsOf(g.W), `holdfast_vm_backup_overdue{pool="plant",vm="db"} 1`)
		out, _, _ := holdfast(t, g.W.Socket, "status")
		require.Contains(t, out, "no backup yet, OVERDUE")
	})
}

func TestWhoMayChangeASchedule(t *testing.T) { daemontest.Virtual(t, testWhoMayChangeASchedule) }

func testWhoMayChangeASchedule(t *testing.T) {
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: t.TempDir()}}), "ha")
	operator, admin := api.Caller{Principal: api.Principal{Name: "ann", Role: api.Operator}}, api.Principal{Name: "it", Role: api.Admin}
	browser := api.Caller{Principal: admin, Via: api.ViaBrowser}
	set := func(by api.Caller, name, key, value string) string {
		r := &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: name, Policy: map[string]string{key: value}}}}
		answer, err := g.B.Daemon.Operators().Do(api.WithCaller(t.Context(), by), by.Principal, r)
		require.NoError(t, err)
		return answer.Text
	}
	const denied, notHere, done = "requires an administrator", "the console may not", "now has"
	require.Contains(t, set(operator, "db", "backup-to", "nas"), denied)
	require.Contains(t, set(operator, "db", "group", "clinic"), done)
	require.Contains(t, set(operator, "clinic", "backup-keep", "1"), denied)
	require.Contains(t, set(browser, "clinic", "backup-keep", "3"), done, "there is no backup to lose")
	require.Contains(t, set(browser, "clinic", "backup-to", "nas"), done)
	awaitBackup(g.B, "a")

	require.Contains(t, set(operator, "db", "group", "none"), denied)
	require.Contains(t, set(browser, "clinic", "backup-keep", "2"), notHere)
	require.Contains(t, set(browser, "db", "backup-every", "1h"), notHere)
	require.Contains(t, set(browser, "db", "backup-keep", "30"), done)
	require.Contains(t, set(api.Caller{Principal: admin}, "db", "backup-keep", "2"), "are deleted once the next one is stored")

	require.Contains(t, set(operator, "clinic", "backup-keep-monthly", "12"), denied)
	require.Contains(t, set(browser, "clinic", "backup-keep-monthly", "12"), done)
	require.Contains(t, set(browser, "clinic", "backup-keep-monthly", "11"), notHere)
	require.Contains(t, set(browser, "db", "backup-keep-monthly", "0"), notHere)
	require.Contains(t, set(browser, "db", "group", "none"), notHere)
	require.Contains(t, succeeds(t, g.W, "policies"), "backup-keep = 2\n")
}

func TestBackupThroughAnotherMember(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		happen func(*testing.T, *daemontest.Pool, *backgroundBackup)
		want   string
	}{
		"stalled reader": {func(t *testing.T, p *daemontest.Pool, _ *backgroundBackup) {
			overwrite(t, p.A, "B")
			time.Sleep(time.Minute)
		}, ""},
		"lost host":  {func(_ *testing.T, p *daemontest.Pool, _ *backgroundBackup) { p.A.PowerOff() }, "its transfer from a was interrupted"},
		"stopped VM": {func(t *testing.T, p *daemontest.Pool, _ *backgroundBackup) { succeeds(t, p.A, "stop", "db") }, "failed: the VM has"},
		"Ctrl-C":     {func(_ *testing.T, _ *daemontest.Pool, b *backgroundBackup) { b.cancel(); <-b.ended }, "interrupted"},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := twoDiskGuest(t, "ha")
			b := startBackup(t, p.W, "-")
			<-b.begun
			require.Contains(t, isRefused(t, p.B, "backup", "db", "-", "--dry-run"), "Another backup")
			test.happen(t, p, b)
			stderr, code := b.finish()
			if test.want == "" {
				require.Zero(t, code, stderr)
				_, disks := unpack(t, &b.data)
				require.Equal(t, twoDisks["db"], bytes.Count(disks[0], []byte("A")))
				return
			}
			require.NotZero(t, code)
			require.Contains(t, stderr, test.want)
			require.Eventually(t, func() bool { return tries(t, p.W, "backup", "db", os.DevNull) }, time.Minute, time.Second)
		})
	}
}

func TestScheduleWithAMissingDestination(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "missing")
		g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"syn": {Folder: folder}}), "ha")
		preview := succeeds(t, g.W, "set", "db", "backup-to=SYN", "--dry-run")
		require.Contains(t, preview, "Did you mean syn?")
		require.NotContains(t, preview, "holdfast.toml")
		require.NotContains(t, preview, "migrate")
		succeeds(t, g.W, "set", "db", "backup-to=SYN")
		require.Contains(t, g.W.AwaitToDo("BACKUP_FAILING", "db", "").Text, "Add destination")

		require.Contains(t, succeeds(t, g.W, "set", "db", "backup-to=syn"), "Backups fail on b: "+folder+": no such file or directory.")
		time.Sleep(100 * time.Second) // three attempts
		failed := backupOperations(t, g.W, v1.Operation_FAILED)
		require.Len(t, failed, 2, "one for each destination")

		require.NoError(t, os.Mkdir(folder, 0o700))
		time.Sleep(2 * time.Minute)
		require.Equal(t, failed[:1], backupOperations(t, g.W, v1.Operation_SUCCEEDED))
		require.Equal(t, failed[1:], backupOperations(t, g.W, v1.Operation_FAILED))
	})
}
