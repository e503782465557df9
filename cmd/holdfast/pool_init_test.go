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

func TestAddressThatTheMachineLacksChangesNothing(t *testing.T) {
	const foreign = "203.0.113.9"
	for flag, network := range map[string]member.Network{
		"--management": {Management: foreign, Port: member.Port},
		"--a1":         {Management: "127.0.0.1", A1: foreign, Port: member.Port},
		"--a2":         {A2: foreign, Port: member.Port},
	} {
		config := filepath.Join(t.TempDir(), "holdfast.toml")
		m := machine{config: config, name: "a", network: network}
		require.ErrorContains(t, m.prepare(member.Host), "does not have the address "+foreign+". Add it to its interface first, or correct it with "+flag)
		require.NoFileExists(t, config)
	}
}
