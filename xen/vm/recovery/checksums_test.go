package recovery

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk"
)

func TestPowerCutVoidsOnlyTheChecksumsOfTheLastPoint(t *testing.T) {
	for seed := range uint64(4) {
		s := newSite(t, seed)
		point := Point{History: 5}
		apply := func() {
			point.Number++
			require.NoError(t, s.journal.Seal(s.seq, point))
			require.NoError(t, s.journal.Apply())
		}
		require.NoError(t, s.open(Options{Blank: true}))
		require.NoError(t, s.extents(noise(1, testSize)))
		apply()
		for _, at := range []int{sector, testExtent + sector} {
			require.NoError(t, s.write(at, noise(2, 9*sector)))
			apply()
			require.NoError(t, s.copy.SecureChecksums())
		}
		s.powerOff()

		rotten := append([]byte("rot"), s.source[3:]...)
		require.NoError(t, os.WriteFile(filepath.Join(s.place.Folder, "data"), rotten, 0o600))
		require.NoError(t, s.open(Options{}))
		require.ErrorIs(t, s.copy.Read(0, make([]byte, testSize)), disk.ErrWrong)
		require.Equal(t, []int64{0}, s.copy.Wrong())
	}
}
