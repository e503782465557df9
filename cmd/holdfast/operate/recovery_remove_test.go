package operate

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestRecoveryCopyIsRemovedOnlyAfterAsking(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		require.NoError(t, os.Truncate(s.image, 2*diskBlocks*blockBytes))
		require.Contains(t, agrees(t, s.A, exitRefused, "grow", "db"), "and add it again afterwards.\nNext:  holdfast recovery remove db")

		remove := func(typed string) error {
			var screen strings.Builder
			cmd := recoveryRemoveCommand(Terminal{In: strings.NewReader(typed), Out: &screen, Err: &screen, Watched: true, Dial: daemontest.Client})
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			cmd.SetArgs([]string{"db", "--socket", s.A.Socket})
			err := cmd.ExecuteContext(t.Context())
			require.Regexp(t, "The recovery copy of db on c will be removed.*\nType db to confirm", screen.String())
			return err
		}
		require.ErrorContains(t, remove("no\n"), "nothing was changed")
		require.NotNil(t, find(s.A.Status(), "db").Recovery)
		require.NoError(t, remove("db\n"))
		require.Nil(t, find(s.A.Status(), "db").Recovery)

		// A script that is run from a terminal, and reads the names of its VMs from standard input.
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		list, err := os.Open(s.A.WriteConfig("list", "mail\n"))
		require.NoError(t, err)
		defer list.Close()
		cmd := recoveryRemoveCommand(Terminal{In: list, Out: io.Discard, Err: io.Discard, Watched: true, Dial: daemontest.Client})
		cmd.SetArgs([]string{"db", "--socket", s.A.Socket})
		require.NoError(t, cmd.ExecuteContext(t.Context()))
		require.Nil(t, find(s.A.Status(), "db").Recovery)
	})
}
