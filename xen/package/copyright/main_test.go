package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFolderOfLicences(t *testing.T) {
	module := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(module, "LICENSES"), 0o755))
	require.ErrorContains(t, notices("m", module), "has no licence")
	require.NoError(t, os.WriteFile(filepath.Join(module, "LICENSES/MIT.txt"), []byte("terms"), 0o644))
	require.NoError(t, notices("m", module))
}
