package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryScriptLibraryHasItsNotices(t *testing.T) {
	root := filepath.Join("../../../..", thirdParty)
	present, err := os.ReadDir(root)
	require.NoError(t, err)
	var listed []string
	for _, library := range scriptLibraries {
		licences, err := filepath.Glob(filepath.Join(root, library.folder, "LICENSE*"))
		require.NoError(t, err)
		require.NotEmpty(t, licences, library.name)
		listed = append(listed, library.folder)
	}
	for _, folder := range present {
		require.Contains(t, listed, folder.Name())
	}
}

func TestFolderOfLicences(t *testing.T) {
	module := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(module, "LICENSES"), 0o755))
	require.ErrorContains(t, notices("m", module), "has no licence")
	require.NoError(t, os.WriteFile(filepath.Join(module, "LICENSES/MIT.txt"), []byte("terms"), 0o644))
	require.NoError(t, notices("m", module))
}
