package disk

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEarlierRestoreDoesNotPassForALostStage(t *testing.T) {
	p := Place{Folder: t.TempDir()}
	require.NoError(t, os.WriteFile(p.stagePath("first"), nil, 0o600))
	require.NoError(t, BeginRestore(p, "first"))
	require.NoError(t, RemoveStages(p, "first"))
	require.NoError(t, BeginRestore(p, "first"), "a restore continues after a restart")

	require.NoError(t, os.WriteFile(p.stagePath("second"), nil, 0o600))
	require.NoError(t, RemoveStages(p, "first"))
	require.True(t, Restoring(p))
	require.ErrorContains(t, BeginRestore(p, "second"), "is gone")
}
