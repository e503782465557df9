package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/base/version"
)

func TestInstalled(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	m := newMachine(t)
	path := filepath.Join(m.folder, "holdfastd")
	inspect := installed(path, []string{"--config", filepath.Join(m.folder, "holdfast.toml")})
	_, err = inspect(t.Context())
	require.ErrorIs(t, err, os.ErrNotExist)

	m.write("holdfast.toml", "nonsense = 1\n")
	require.NoError(t, os.Symlink(self, path))
	number, err := inspect(t.Context())
	require.NoError(t, err, "the program that runs is not checked")
	require.Equal(t, version.Number(), number)

	require.NoError(t, os.Remove(path))
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\nHOLDFASTD_TEST=1 exec '"+self+"' \"$@\"\n"), 0o755))
	number, err = inspect(t.Context())
	require.ErrorContains(t, err, "nonsense")
	require.Equal(t, version.Number(), number)
	m.write("holdfast.toml", "")
	_, err = inspect(t.Context())
	require.NoError(t, err)
}
