package staging

import (
	"os"
	"path/filepath"
	"testing"

	"holdfast/xen/disk/claim"

	"github.com/stretchr/testify/require"
)

// Whatever a crash, or an earlier release, left in the area is recognized, and only what has a marker is ever removed.
func TestStoredStates(t *testing.T) {
	copies := t.TempDir()
	for _, file := range []string{
		"a-00000001/writing", "a-00000001/xvda.raw", "b-c-00000002/submitted", "b-c-00000002/xvda.raw", "kept-00000003/xvda.raw",
	} {
		path := filepath.Join(copies, ".imported", file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	area := In(copies)
	empty, kept := filepath.Join(string(area), "empty-00000004"), Import(filepath.Join(string(area), "kept-00000003"))
	require.NoError(t, os.Mkdir(empty, 0o700))

	all, err := area.Unfinished()
	require.NoError(t, err)
	require.Len(t, all, 2)
	require.Equal(t, []any{"a", false, "b-c", true}, []any{all[0].VM(), all[0].Submitted(), all[1].VM(), all[1].Submitted()})
	for _, i := range append(all, kept) {
		claims, err := claim.Load(t.TempDir(), "", nil)
		require.NoError(t, err)
		require.NoError(t, i.Remove(claims))
	}
	left, err := filepath.Glob(filepath.Join(string(area), "*"))
	require.NoError(t, err)
	require.Equal(t, []string{string(kept)}, left)
	require.FileExists(t, kept.File("xvda"))
}

func TestFindStaysInTheArea(t *testing.T) {
	area := In("/copies")
	for folder, want := range map[string]bool{
		string(area.New("db")): true, string(area.New("mail")): false, "/copies/db-1": false, "/copies/.imported/../db-1": false,
		"/copies/.imported/x/db-1": false, "/copies/.imported/..": false, "": false,
	} {
		_, found := area.Find(folder, "db")
		require.Equal(t, want, found, folder)
	}
}
