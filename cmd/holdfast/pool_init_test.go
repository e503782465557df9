package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/member"
)

func TestInitRefusesAnInvalidPoolName(t *testing.T) {
	cmd := new(app).initCommand()
	require.ErrorContains(t, cmd.ValidateArgs([]string{"plant\n2"}), "is not a valid name")
	require.NoError(t, cmd.ValidateArgs([]string{"plant-2"}))
}

func TestInvalidMemberNameChangesNothing(t *testing.T) {
	folder := t.TempDir()
	m := machine{config: filepath.Join(folder, "holdfast.toml"), name: "../a", network: member.Network{Management: "127.0.0.1", Port: member.Port}}
	require.ErrorContains(t, m.prepare(member.Host), "Choose one with --name")
	files, err := os.ReadDir(folder)
	require.NoError(t, err)
	require.Empty(t, files)
}
