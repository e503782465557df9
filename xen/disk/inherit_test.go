package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/sums"
)

func TestWhichNewCopiesInheritChecksums(t *testing.T) {
	for name, c := range map[string]struct {
		inSync   bool
		modified time.Duration // from now
		inherits bool
	}{
		"forced start":       {true, -time.Hour, true},
		"changed from dom0":  {true, time.Hour, false},
		"target of a resync": {false, -time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, block := newMachine(t, t.TempDir(), 1), make([]byte, sums.Block)
			m.write(0, testSectors, true)
			m.copy.Forget(m.copy.Marked())
			m.marked.Reset()
			require.NoError(t, m.copy.IntentLog().Begin(), "behind that")
			m.damage(0)
			require.ErrorIs(t, m.copy.Read(0, block), ErrWrong)
			m.close()
			m.rot(sums.Block)
			require.NoError(t, os.Chtimes(filepath.Join(m.place.Folder, "data"), time.Time{}, time.Now().Add(c.modified)))

			m.head.Made, m.place.InSync = 9, c.inSync
			m.open()
			defer m.close()
			require.Equal(t, testExtents, m.copy.Marked().Len())
			require.Equal(t, c.inherits, len(m.copy.Wrong()) == 1, "the known bad block")
			require.Equal(t, c.inherits, errors.Is(m.copy.Read(sums.Block/Sector, block), ErrWrong), "the latent one")
		})
	}
}
