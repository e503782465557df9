package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNextIncarnation(t *testing.T) {
	folder, now := t.TempDir(), time.Unix(incarnationZero+1000, 0)
	for i, c := range []struct {
		at   time.Time
		want uint64
	}{
		{now, 1000}, {now, 1001}, // two in one second
		{now.Add(time.Hour), 4600},
		{now, 4601}, // the clock was set back
		{time.Unix(0, 0), 4602},
	} {
		number, err := nextIncarnation(folder, c.at)
		require.NoError(t, err)
		require.Equal(t, c.want, number, "%d", i)
	}
	for _, torn := range []string{"", "00000", "x\n", "99999999999999999999\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, incarnationFile), []byte(torn), 0o600))
		number, err := nextIncarnation(folder, now)
		require.NoError(t, err)
		require.Equal(t, uint64(1000), number, torn)
	}
	number, err := nextIncarnation(filepath.Join(folder, "none"), now)
	require.Error(t, err)
	require.Equal(t, uint64(1000), number, "the time is right but for rare cases")
}
