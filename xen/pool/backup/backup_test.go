package backup

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/archive"
	"holdfast/xen/pool/policyfile"
)

const day = 24 * time.Hour

var (
	nightly = series{Schedule: policyfile.Schedule{To: "nas", Every: day, At: "02:00", Keep: 2}, pool: "plant", vm: "db", id: "abcdefghij"}
	monday  = time.Date(2026, time.December, 28, 2, 0, 1, 500, time.UTC)
)

func TestDueAndOverdue(t *testing.T) {
	since, tuesday := monday.Add(-30*day), monday.Add(day).Truncate(time.Hour)
	stored := Record{Since: since, Last: Stored{Time: monday, To: "nas"}}
	for name, c := range map[string]struct {
		record       Record
		now          time.Time
		due, overdue bool
	}{
		"new schedule":        {Record{Since: monday}, monday, true, false},
		"never stored":        {Record{Since: since}, monday, true, true},
		"stored":              {stored, tuesday.Add(-time.Second), false, false},
		"next night":          {stored, tuesday, true, false},
		"missed":              {stored, tuesday.Add(13 * time.Hour), true, true},
		"other destination":   {Record{Since: since, Last: Stored{Time: monday, To: "tape"}}, monday, true, false},
		"turned on again":     {Record{Since: monday.Add(9 * day), Last: stored.Last}, monday.Add(10 * day), true, false},
		"clock slightly late": {stored, monday.Add(-time.Minute), false, false},
		"clock was far ahead": {Record{Since: monday, Last: stored.Last}, monday.Add(-365 * day), true, true},
	} {
		assert.Equal(t, c.due, !c.now.Before(c.record.Next(nightly.Schedule, c.now)), name)
		assert.Equal(t, c.overdue, c.record.Overdue(nightly.Schedule, c.now), name)
	}
}

func archiveOf(t *testing.T, vm string, instant time.Time) []byte {
	var b bytes.Buffer
	w, err := archive.NewWriter(&b, archive.Manifest{VM: vm, Time: instant, Disks: []archive.Disk{{Name: "xvda", Size: 8192}}})
	require.NoError(t, err)
	require.NoError(t, w.WriteAt(0, bytes.Repeat([]byte("A"), 8192), 0))
	require.NoError(t, w.Close())
	return b.Bytes()
}

// put stores some data as a backup.
func put(ctx context.Context, d destination, s series, data []byte, instant time.Time) error {
	u, err := d.begin(ctx, s)
	if err != nil {
		return err
	}
	defer u.close()
	for piece := range slices.Chunk(data, 1<<20) {
		if _, err := u.Write(piece); err != nil {
			return err
		}
	}
	_, err = u.commit(instant)
	return err
}

func (f folder) names(t *testing.T) (names []string) {
	entries, err := os.ReadDir(string(f))
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (f folder) backUp(t *testing.T, instant time.Time) {
	require.NoError(t, put(t.Context(), f, nightly, archiveOf(t, "db", instant), instant))
	require.NoError(t, f.prune(t.Context(), nightly, instant))
}

func TestRetentionDeletesOnlyItsOwnBackups(t *testing.T) {
	f, old := folder(t.TempDir()), monday.Add(-100*day)
	namesake, whole := nightly, archiveOf(t, "db", old)
	namesake.id = "0123456789"
	foreign := map[string][]byte{
		"db.tar":                               whole,
		"kept-" + nightly.fileName(old):        whole,
		namesake.fileName(old):                 whole,
		nightly.fileName(old):                  whole[:len(whole)-512],
		nightly.fileName(old.Add(day)):         whole,
		nightly.fileName(old.Add(2 * day)):     archiveOf(t, "mail", old.Add(2*day)),
		nightly.fileName(old.Add(3 * day)):     []byte("a guest's disk"),
		nightly.fileName(monday.Add(99 * day)): archiveOf(t, "db", monday.Add(99*day)),
		".holdfast-0123456789-1.partial":       whole,
	}
	var want []string
	for name, data := range foreign {
		want = append(want, name)
		require.NoError(t, os.WriteFile(filepath.Join(string(f), name), data, 0o600))
	}
	require.NoError(t, os.WriteFile(filepath.Join(string(f), ".holdfast-"+nightly.id+"-1.partial"), whole, 0o600))

	for i := range 4 {
		f.backUp(t, monday.Add(time.Duration(i)*day))
	}
	assert.ElementsMatch(t, append(want, "db-20261230T020001Z-abcdefghij.tar", "db-20261231T020001Z-abcdefghij.tar"), f.names(t))
}

func TestRetentionKeepsItsHistory(t *testing.T) {
	f := folder(t.TempDir())
	for i := range 4 {
		f.backUp(t, monday.Add(time.Duration(i)*time.Hour))
	}
	assert.Len(t, f.names(t), 4, "backups out of turn push out nothing")
	f.backUp(t, monday.Add(50*day))
	assert.Len(t, f.names(t), nightly.Keep, "nor does a long pause")

	later := monday.Add(60 * day)
	assert.ErrorContains(t, put(t.Context(), f, nightly, make([]byte, 4096), later), "cannot be read back")
	assert.ErrorContains(t, f.prune(t.Context(), nightly, later), "cannot be read back")
	assert.Len(t, f.names(t), nightly.Keep)
}

func TestLateBackupAfterOneOutOfTurn(t *testing.T) {
	for _, late := range []time.Duration{time.Second, 5 * time.Hour} {
		f := folder(t.TempDir())
		for _, after := range []time.Duration{0, 9 * time.Hour, day + late} {
			f.backUp(t, monday.Add(after))
		}
		assert.Contains(t, f.names(t), nightly.fileName(monday))
		f.backUp(t, monday.Add(2*day))
		assert.Len(t, f.names(t), nightly.Keep)
	}
	assert.NoError(t, program{forget: `[ "$HOLDFAST_KEEP_HOURS" = 36 ]`}.prune(t.Context(), nightly, monday))
}

func TestRetentionByPeriod(t *testing.T) {
	f, monthly := folder(t.TempDir()), nightly
	monthly.Monthly = 2
	for i := range 8 {
		instant := monday.Add(time.Duration(i) * day)
		require.NoError(t, put(t.Context(), f, monthly, archiveOf(t, "db", instant), instant))
		require.NoError(t, f.prune(t.Context(), monthly, instant))
	}
	assert.Equal(t, []string{
		"db-20261231T020001Z-abcdefghij.tar", "db-20270103T020001Z-abcdefghij.tar", "db-20270104T020001Z-abcdefghij.tar",
	}, f.names(t))

	const check = `[ "$HOLDFAST_KEEP_DAILY $HOLDFAST_KEEP_WEEKLY $HOLDFAST_KEEP_MONTHLY" = "0 0 2" ]`
	assert.NoError(t, program{forget: check}.prune(t.Context(), monthly, monday))
	assert.ErrorContains(t, program{forget: "rm " + string(f) + "/*.tar"}.prune(t.Context(), monthly, monday), "does not mention HOLDFAST_KEEP_MONTHLY")
	assert.Len(t, f.names(t), 3)
}

func TestFolderIsNeitherCreatedNorFilled(t *testing.T) {
	f := folder(t.TempDir())
	assert.ErrorIs(t, put(t.Context(), f+"/unmounted", nightly, nil, monday), os.ErrNotExist)
	if err := unix.Mount("none", string(f), "tmpfs", 0, "size=200m"); err != nil {
		t.Skipf("only root can mount a file system: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(string(f), unix.MNT_DETACH)) })
	assert.ErrorIs(t, put(t.Context(), f, nightly, make([]byte, 196<<20), monday), unix.ENOSPC)
	assert.Empty(t, f.names(t))
}

func TestCommandHasToStoreEverything(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		`cat >/dev/null; [ "$HOLDFAST_POOL $HOLDFAST_VM $HOLDFAST_ID $HOLDFAST_KEEP $HOLDFAST_KEEP_HOURS" = "plant db abcdefghij 2 24" ]`: "",

		"true":                           "before it had read",
		"head -c 10":                     "before it had read",
		"cat >/dev/full":                 "No space left on device",
		"cat | false | cat":              "exit status 1",
		"cat >/dev/null\nfalse\ntrue":    "exit status 1",
		"sleep 600 <&0 & no-such-backup": "no-such-backup: command not found",
	} {
		for _, size := range []int{100, 3 << 20} { // one fits into the pipe
			err := put(t.Context(), program{store: script}, nightly, make([]byte, size), monday)
			if want == "" {
				assert.NoError(t, err, script)
			} else {
				assert.ErrorContains(t, err, want, script)
			}
		}
	}
}

// A script that saw the end of its input would store what it has as a whole backup.
func TestCommandNeverSeesTheEndOfAnIncompleteBackup(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*pipeUpload){
		"failed backup": (*pipeUpload).close,
		"killed daemon": func(u *pipeUpload) { // the kernel closes its files, in any order
			require.NoError(t, u.data.Close())
			time.Sleep(200 * time.Millisecond) // lets a script without a guard finish
			_ = u.confirm.Close()
			<-u.ended
		},
	} {
		stored := filepath.Join(t.TempDir(), "stored")
		u, err := program{store: "cat >/dev/null; touch " + stored}.begin(t.Context(), nightly)
		require.NoError(t, err)
		_, err = u.Write(make([]byte, 1<<20))
		require.NoError(t, err)
		interrupt(u.(*pipeUpload))
		u.close()
		assert.NoFileExists(t, stored, name)
	}
}
