package poolsetup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

func TestJoins(t *testing.T) {
	require.Equal(t, []string{"holdfast join hf1-a", "holdfast join hf1-b"}, JoinCommands(
		"Created pool plant with a as its only member.\n\nOn the second host, within an hour:\n  holdfast join hf1-a\n\nOn a third machine:\n  holdfast join hf1-b\n"))
	require.Equal(t, " --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2", AddressFlags("b"))
	require.Equal(t, " --management 10.77.0.10", AddressFlags(lab.Witness))
}
