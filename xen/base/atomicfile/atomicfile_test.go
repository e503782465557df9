package atomicfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// requireOnly fails unless a file has the content, and is alone in its folder.
func requireOnly(t *testing.T, path, content string) {
	t.Helper()
	found, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, content, string(found))
	files, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, files, 1)
}

func TestWriteReusesWhatACrashLeft(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "state")
	require.NoError(t, Write(path, []byte("old")))
	require.NoError(t, os.WriteFile(filepath.Join(folder, ".new-state"), []byte("longer than the new content"), 0o600))
	require.NoError(t, Write(path, []byte("new")))
	requireOnly(t, path, "new")
}

func TestFailedWriteKeepsTheOldContent(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "state")
	require.NoError(t, Write(path, []byte("old")))
	readOnly, err := os.OpenFile(filepath.Join(folder, "temporary"), os.O_CREATE|os.O_RDONLY, 0o600)
	require.NoError(t, err)
	require.Error(t, ReplaceWith(readOnly, path, []byte("new")))
	requireOnly(t, path, "old")
}
