package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFullSystemDisk: where nobody can remember what the copy promises, it opens all the same, and that is tried again.
func TestFullSystemDisk(t *testing.T) {
	folder := t.TempDir()
	place := Place{Folder: filepath.Join(folder, "copy"), CounterFile: filepath.Join(folder, "system", "promises"), Disks: []Disk{{File: "data", Size: testSize}}}
	c, err := Open(place, testHead())
	require.NoError(t, err)
	require.Error(t, c.Remember())
	require.Error(t, c.Remember())
	require.NoError(t, os.Mkdir(filepath.Dir(place.CounterFile), 0o700))
	require.NoError(t, c.Remember())
	require.Equal(t, c.IntentLog().DurabilityCount(), readDurabilityCounter(place.CounterFile).Count)
	require.NoError(t, c.Close())
}
