package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// The journal has a write to the first block and a discard of the second. The device may have later versions of both.
func TestReplaySavesWhatNoChecksumVouchesFor(t *testing.T) {
	block := func(value byte) []byte { return bytes.Repeat([]byte{value}, sums.Block) }
	for name, tc := range map[string]struct {
		later []byte
		want  []Version
	}{
		"the device is as it was": {},
		"it has the checkpoint":   {later: append(block(8), block(0)...)},
		"it has later writes":     {later: append(block(1), block(2)...), want: []Version{{0, block(1)}, {sums.Block, block(2)}}},
	} {
		t.Run(name, func(t *testing.T) {
			own := filepath.Join(t.TempDir(), "volume")
			require.NoError(t, os.WriteFile(own, make([]byte, fileSize), 0o600))
			p := Place{Folder: filepath.Join(t.TempDir(), "db"), Disks: []Disk{{Path: own, Size: fileSize}}, Parts: []layout.Part{{Size: fileSize}}}
			c, err := Open(p, fileHead())
			require.NoError(t, err)
			intended := make(chan error, 1)
			c.Marks().Intend(0, 0, func(err error) { intended <- err })
			require.NoError(t, <-intended)
			require.NoError(t, c.Write(0, append(block(7), block(7)...), true))
			h := &Held{Place: p}
			require.NoError(t, h.Replay(c))
			require.NoError(t, h.Hold(1, 0, block(8)))
			h.HoldDiscard(2, sums.Block/Sector, sums.Block/Sector)
			require.NoError(t, h.Seal(c, 2))
			require.NoError(t, h.LetGo())
			require.NoError(t, c.Close())
			f, err := os.OpenFile(own, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = f.Write(tc.later)
			require.NoError(t, err)
			require.NoError(t, f.Close())

			c, err = Open(p, fileHead())
			require.NoError(t, err)
			defer c.Close()
			var saved []Version
			c.SetSaver(&Saver{
				MayBeNewer: c.isOutside,
				Save:       func(versions []Version) { saved = append(saved, versions...) },
			})
			h = &Held{Place: p}
			defer h.Close()
			require.NoError(t, h.Replay(c))
			require.True(t, assert.ObjectsAreEqual(tc.want, saved), "%d blocks were saved", len(saved))
			got := make([]byte, 2*sums.Block)
			require.NoError(t, c.Read(0, got))
			require.True(t, bytes.Equal(append(block(8), block(0)...), got))
		})
	}
}
