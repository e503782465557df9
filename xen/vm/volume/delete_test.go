package volume

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// A resync can save thousands of versions, which would bury the rest of the message.
func TestDeleteCountsSavedVersions(t *testing.T) {
	h := newHost(t)
	folder := filepath.Join(h.cfg.Folder, disputedFolder)
	require.NoError(t, os.MkdirAll(folder, 0o700))
	for _, name := range []string{"db-xvda-0-0000000a", "db-xvda-4096-0000000b.interrupted", "db-2-xvda-0-0000000c"} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), block(1), 0o600))
	}
	permit, err := mirror.Gate(&model.Proof{Confirmed: true})
	require.NoError(t, err)

	left, err := h.DeleteFormer(permit, "db", &hypervisor.Disks{})
	require.NoError(t, err)
	require.Equal(t, []string{"2 files of db in " + folder}, left)
}
