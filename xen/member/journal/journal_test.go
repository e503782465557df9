package journal

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

func record(kind model.RecordKind, text string) model.Record {
	return model.Record{Kind: kind, Data: []byte(text)}
}

// reopened returns what a new life finds.
func reopened(t *testing.T, folder string) []model.Record {
	t.Helper()
	j, records, err := Open(folder)
	require.NoError(t, err)
	require.NoError(t, j.Close())
	return records
}

func TestRecordsAreFoundAgain(t *testing.T) {
	folder := t.TempDir()
	j, records, err := Open(folder)
	require.NoError(t, err)
	require.Empty(t, records)
	require.NoError(t, j.Append(record(model.RecordBase, "base"), record(model.RecordState, "one")))
	require.NoError(t, j.Append(record(model.RecordEntries, "two")))
	require.NoError(t, j.Sync())
	require.NoError(t, j.Close())
	all := []model.Record{record(model.RecordBase, "base"), record(model.RecordState, "one"), record(model.RecordEntries, "two")}
	require.Equal(t, all, reopened(t, folder))

	j, _, err = Open(folder)
	require.NoError(t, err)
	require.NoError(t, j.Append(record(model.RecordBase, "later")))
	require.NoError(t, j.Close())
	require.Equal(t, all, reopened(t, folder), "nobody was told that it is durable")

	j, _, err = Open(folder)
	require.NoError(t, err)
	require.NoError(t, j.Append(record(model.RecordBase, "later")))
	require.NoError(t, j.Sync())
	require.NoError(t, j.Close())
	require.Equal(t, []model.Record{record(model.RecordBase, "later")}, reopened(t, folder))
}

// A power loss may leave any part of the last record; what came before is there, and the journal goes on.
func TestUnfinishedEnd(t *testing.T) {
	whole := encode(encode([]byte(format), &model.Record{Kind: model.RecordState, Data: []byte("kept")}), &model.Record{Kind: model.RecordState, Data: []byte("cut off")})
	first := len(encode([]byte(format), &model.Record{Kind: model.RecordState, Data: []byte("kept")}))
	for size := first; size < len(whole); size++ {
		folder := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(folder, File), whole[:size], 0o600))
		j, records, err := Open(folder)
		require.NoError(t, err)
		require.Equal(t, []model.Record{record(model.RecordState, "kept")}, records)
		require.NoError(t, j.Append(record(model.RecordState, "new")))
		require.NoError(t, j.Close())
		require.Len(t, reopened(t, folder), 2)
	}
}

func TestDamageInTheMidstIsAnError(t *testing.T) {
	folder := t.TempDir()
	data := encode(encode([]byte(format), &model.Record{Kind: model.RecordState, Data: []byte("damaged")}), &model.Record{Kind: model.RecordState, Data: []byte("relied on")})
	data[len(format)+headBytes+2] ^= 1
	require.NoError(t, os.WriteFile(filepath.Join(folder, File), data, 0o600))
	_, _, err := Open(folder)
	require.ErrorIs(t, err, ErrDamaged)

	require.NoError(t, os.WriteFile(filepath.Join(folder, File), []byte("something else"), 0o600))
	_, _, err = Open(folder)
	require.ErrorIs(t, err, ErrDamaged)
}

// What a Sync has made durable is there, also if a new base came while it ran.
func TestBaseDuringSync(t *testing.T) {
	folder := t.TempDir()
	j, _, err := Open(folder)
	require.NoError(t, err)
	for i := range 200 {
		text := strconv.Itoa(i)
		require.NoError(t, j.Append(record(model.RecordBase, text)))
		done := make(chan error, 1)
		go func() { done <- j.Sync() }()
		require.NoError(t, j.Append(record(model.RecordBase, text), record(model.RecordState, "after")))
		require.NoError(t, <-done)
		data, err := os.ReadFile(filepath.Join(folder, File))
		require.NoError(t, err)
		records, _, err := parse(data)
		require.NoError(t, err)
		require.Equal(t, text, string(records[0].Data))
	}
	require.NoError(t, j.Close())
}

// What an earlier life left is written anew, so that nothing rests on what only the system's cache has; a disk that takes nothing is found.
func TestEachLifeWritesAnew(t *testing.T) {
	folder := t.TempDir()
	j, _, err := Open(folder)
	require.NoError(t, err)
	require.NoError(t, j.Append(record(model.RecordState, "one")))
	require.NoError(t, j.Sync())
	require.NoError(t, j.Close())
	before, err := os.Stat(filepath.Join(folder, File))
	require.NoError(t, err)
	j, records, err := Open(folder)
	require.NoError(t, err)
	require.Equal(t, []model.Record{record(model.RecordState, "one")}, records)
	after, err := os.Stat(filepath.Join(folder, File))
	require.NoError(t, err)
	require.False(t, os.SameFile(before, after))
	require.NoError(t, j.Try())
	require.NoFileExists(t, filepath.Join(folder, tried))
	require.NoError(t, os.Symlink("/dev/full", filepath.Join(folder, tried)))
	require.ErrorIs(t, j.Try(), unix.ENOSPC)
	require.NoError(t, j.Close())
}
