package kernel

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNewestDeviceCounts: those of earlier domains stay while somebody has them open, under any number.
func TestNewestDeviceCounts(t *testing.T) {
	all := t.TempDir()
	for device, owner := range map[string]string{
		"nbd0": "holdfast:db", "nbd1": "holdfast10:db", "nbd2": "holdfast9:db", "nbd3": "holdfast11:db/xvdb", "nbd4": "holdfast:web", "nbd5": "other:mail",
	} {
		require.NoError(t, os.Mkdir(filepath.Join(all, device), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(all, device, "backend"), []byte(owner+"\x00\n"), 0o600))
	}
	for _, want := range []owned{{"db", 10, 1}, {"db/xvdb", 11, 3}, {"web", 0, 4}} {
		d, found := find(all, want.name)
		require.True(t, found, want.name)
		require.Equal(t, want, d)
	}
	d, found := find(all, "mail")
	require.False(t, found)
	require.Equal(t, "holdfast:mail", d.owner())
}

func TestRenamedVolumeIsFoundAboveItsServedDisk(t *testing.T) {
	all := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(all, "nbd3/holders/dm-1/dm"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(all, "nbd3/backend"), []byte("holdfast:db\n"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(all, "nbd3/holders/dm-1/dm/name"), []byte("vg-old\n"), 0o600))
	require.Equal(t, []string{"vg-old"}, mappedOnto(all, "db"))
	require.Empty(t, mappedOnto(all, "web"))
}
