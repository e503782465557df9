package operate

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestStatusUsesTheConsolesWordsAndKeepsItsJSON(t *testing.T) {
	show := func(json bool) string {
		var out strings.Builder
		a := asking{Terminal: Terminal{Out: &out}, json: json}
		err := a.show(&v1.StatusResponse{
			Vms:     []*v1.VM{{Name: "db", State: v1.VM_STANDS_STILL}},
			Members: []*v1.Member{{Name: "a", State: v1.Member_WELL}, {Name: "b", State: v1.Member_SILENT}},
		}, "")
		require.Equal(t, &Exit{Code: 4}, err)
		return out.String()
	}
	require.Regexp(t, `(?s)^NO QUORUM.*\ndb +- +BLOCKED.*\na +online.*\nb +UNREACHABLE`, show(false))
	require.Regexp(t, `(?s)"STANDS_STILL".*"WELL".*"SILENT"`, show(true))
}

// TestFailOverIsAHiddenNameOfRecoveryStart compares the two commands. The tests of recovery copies run each in a pool.
func TestFailOverIsAHiddenNameOfRecoveryStart(t *testing.T) {
	root := &cobra.Command{Use: "holdfast"}
	root.AddCommand(Commands(Terminal{})...)
	former, _, err := root.Find([]string{"fail-over"})
	require.NoError(t, err)
	present, _, err := root.Find([]string{"recovery", "start"})
	require.NoError(t, err)
	require.True(t, former.Hidden)
	require.True(t, present.IsAvailableCommand())
	require.Equal(t, present.Short, former.Short)
	require.Equal(t, present.Flags().FlagUsages(), former.Flags().FlagUsages())
}
