package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

func filledBlock(value byte) []byte { return bytes.Repeat([]byte{value}, sums.Block) }

// sealedOnOwnDevice returns a copy that has lost its power with a sealed journal. That writes 6 and then 8 to the first block, and
// discards the second. The first had 5, of which no checksum was stored, and the second 7. The device then gets the bytes of later.
func sealedOnOwnDevice(t *testing.T, later []byte) Place {
	own := filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(own, make([]byte, fileSize), 0o600))
	p := Place{Folder: filepath.Join(t.TempDir(), "db"), Disks: []Disk{{Path: own, Size: fileSize}}, Parts: []layout.Part{{Size: fileSize}}}
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	intended := make(chan error, 1)
	c.IntentLog().Intend(0, 0, func(err error) { intended <- err })
	require.NoError(t, <-intended)
	require.NoError(t, c.Write(0, append(filledBlock(7), filledBlock(7)...), true))
	require.NoError(t, c.sums.Sync())
	require.NoError(t, c.Write(0, filledBlock(5), true))

	h := &Held{Place: p}
	require.NoError(t, h.Replay(c))
	require.NoError(t, h.Hold(1, 0, filledBlock(6)))
	require.NoError(t, h.Hold(2, 0, filledBlock(8)))
	h.HoldDiscard(3, sums.Block/Sector, sums.Block/Sector)
	require.NoError(t, errors.Join(h.Seal(c, 3), h.LetGo(), c.Abandon()))

	f, err := os.OpenFile(own, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.Write(later)
	require.NoError(t, errors.Join(err, f.Close()))
	return p
}

// replayOnce opens a copy, replays its journal and abandons it. It returns the first two blocks of the device too.
func replayOnce(t *testing.T, p Place, save func([]Version) error) (lost bool, data []byte, err error) {
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	c.SetSaver(&Saver{MayBeNewer: c.isOutside, Save: save})
	h := &Held{Place: p}
	replayErr := h.Replay(c)
	require.NoError(t, errors.Join(h.Close(), c.Abandon()))
	data, err = os.ReadFile(p.Disks[0].Path)
	require.NoError(t, err)
	return c.Lost(), data[:2*sums.Block], replayErr
}

var replayedBlocks = append(filledBlock(8), filledBlock(0)...)

func TestReplayAfterAPowerCutNeedsNoRoom(t *testing.T) {
	for name, later := range map[string][]byte{
		"the device is as it was":     nil,
		"it has the first write":      filledBlock(6),
		"it has the whole checkpoint": replayedBlocks,
	} {
		t.Run(name, func(t *testing.T) {
			lost, data, err := replayOnce(t, sealedOnOwnDevice(t, later), func([]Version) error { return errors.New("no room") })
			require.NoError(t, err)
			require.False(t, lost)
			require.True(t, bytes.Equal(replayedBlocks, data))
		})
	}
}

func TestReplayOverwritesNothingThatItCannotSave(t *testing.T) {
	torn := slices.Concat(filledBlock(6)[:Sector], filledBlock(5)[Sector:])
	for name, tc := range map[string]struct {
		later []byte
		want  []Version
		lost  bool
	}{
		"a torn write":      {later: torn, want: []Version{{0, torn}}, lost: true},
		"a discarded block": {later: append(filledBlock(8), filledBlock(2)...), want: []Version{{sums.Block, filledBlock(2)}}},
		"later writes": {
			later: append(filledBlock(1), filledBlock(2)...), want: []Version{{0, filledBlock(1)}, {sums.Block, filledBlock(2)}}, lost: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, errFull := sealedOnOwnDevice(t, tc.later), errors.New("no room")
			refuse := func([]Version) error { return errFull }
			if tc.lost {
				_, _, err := replayOnce(t, p, refuse)
				require.ErrorIs(t, err, ErrNewerThanJournal)
			}
			_, data, err := replayOnce(t, p, refuse)
			require.ErrorIs(t, err, errFull)
			require.True(t, bytes.HasPrefix(data, tc.later))

			var saved []Version
			lost, data, err := replayOnce(t, p, func(versions []Version) error {
				saved = append(saved, versions...)
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, tc.lost, lost)
			require.True(t, assert.ObjectsAreEqual(tc.want, saved), "%d blocks were saved", len(saved))
			require.True(t, bytes.Equal(replayedBlocks, data))
		})
	}
}

func TestPreimagesFitOnlyTheirJournal(t *testing.T) {
	p := Preimages(bytes.Repeat([]byte{1}, 2*preimageBytes))
	stored := p.Encode(7)
	require.Equal(t, p, DecodePreimages(stored, 7))
	require.Empty(t, DecodePreimages(stored, 8))
	for size := range len(stored) {
		require.Empty(t, DecodePreimages(stored[:size], 7))
	}
}

// A guest whose partitions are not aligned writes to one block twice, and the power cut may come between both.
func TestPartOfABlockIsNoLaterWrite(t *testing.T) {
	p := sealedOnOwnDevice(t, nil)
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	h := &Held{Place: p}
	require.NoError(t, h.Replay(c))
	require.NoError(t, errors.Join(h.Hold(1, 0, filledBlock(1)[:Sector]), h.Hold(2, 1, filledBlock(2)[:Sector]), h.Seal(c, 2)))
	require.NoError(t, errors.Join(c.Write(0, filledBlock(1)[:Sector], true), h.LetGo(), c.Abandon()))

	lost, data, err := replayOnce(t, p, func([]Version) error { return nil })
	require.NoError(t, err)
	require.False(t, lost)
	require.True(t, bytes.Equal(slices.Concat(filledBlock(1)[:Sector], filledBlock(2)[:Sector], replayedBlocks[2*Sector:]), data))
}
