package main

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRunLineKeepsArgumentsAndChoosesVariables(t *testing.T) {
	dir := t.TempDir()
	environment := []string{"PATH=/usr/bin:/bin", "HOLDFAST_SEED=it's 1", "TOKEN=secret"}
	const show = `printf '%s|' "$PWD" "$HOLDFAST_SEED" "$TOKEN" "$HOLDFAST_REQUIRE_KERNEL" "$@"`
	line := runLine(dir, environment, []string{"sh", "-c", show, "sh", "-test.run=^(A|B)$", "", "two\nlines"})

	output, err := exec.Command("sh", "-c", `run() { "$@"; }; `+line).CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.Equal(t, dir+"|it's 1||1|-test.run=^(A|B)$||two\nlines|", string(output))
}
