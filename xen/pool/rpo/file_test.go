package rpo

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

const version1 = `{"version":1,"copies":{"33":{"history":7,"completeUntil":"2026-12-18T02:14:07.25Z"}}}` + "\n"

func TestFileOfVersion1(t *testing.T) {
	f := &file{path: filepath.Join(t.TempDir(), File)}
	require.NoError(t, os.WriteFile(f.path, []byte(version1), 0o600))
	copies, err := f.read()
	require.NoError(t, err)
	require.Equal(t, map[model.VMID]completion{33: {History: 7, Until: time.Date(2026, 12, 18, 2, 14, 7, 250e6, time.UTC)}}, copies)

	require.NoError(t, os.Remove(f.path))
	f.write(copies, slog.Default())
	text, err := os.ReadFile(f.path)
	require.NoError(t, err)
	require.Equal(t, version1, string(text))

	f.close()
	f.write(nil, slog.Default())
	kept, err := f.read()
	require.NoError(t, err)
	require.Equal(t, copies, kept, "the file belongs to the next daemon")
}

func TestUnreadableFileMeansUnknown(t *testing.T) {
	for _, text := range []string{"", version1[:40], `{"version":2}`} {
		f := &file{path: filepath.Join(t.TempDir(), File)}
		require.NoError(t, os.WriteFile(f.path, []byte(text), 0o600))
		copies, err := f.read()
		require.Error(t, err, text)
		require.Equal(t, map[model.VMID]completion{}, copies)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(version1))
	f.Add([]byte(`{"version":1,"copies":null}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		copies, err := decode(text)
		require.True(t, (err == nil) == (copies != nil), "the tracker writes to the map")
	})
}
