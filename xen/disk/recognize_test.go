package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

func TestRecognize(t *testing.T) {
	const size, extent, far = 1 << 30, 1 << 20, 700<<20 + 5*sums.Block
	folder := t.TempDir()
	block := func(letter byte) []byte { return bytes.Repeat([]byte{letter}, sums.Block) }
	image := func(letters map[int64]byte) string {
		f, err := os.CreateTemp(folder, "")
		require.NoError(t, err)
		defer f.Close()
		require.NoError(t, f.Truncate(size))
		for at, letter := range letters {
			_, err := f.WriteAt(block(letter), at)
			require.NoError(t, err)
		}
		return f.Name()
	}
	own := image(map[int64]byte{0: 'A'})
	parts, err := (&layout.Layout{Extent: extent, Sizes: []int64{size}}).Parts()
	require.NoError(t, err)
	p := Place{Folder: filepath.Join(folder, "db"), Parts: parts, Disks: []Disk{{Path: own, Size: size}}}
	samples, err := SampleBlocks(own, size)
	require.NoError(t, err)
	match := func(path string, samples map[int64]uint32) Match {
		m, err := Recognize(p, 0, path, samples)
		require.NoError(t, err)
		return m
	}
	assert.Equal(t, MatchUnknown, match(own, nil), "there is no copy yet")
	assert.Equal(t, MatchFull, match(own, samples))
	assert.Equal(t, MatchNone, match(image(map[int64]byte{0: 'X'}), samples))

	head := intentlog.Head{Name: "db", VM: 1, Size: size, Extents: size / extent, ExtentSectors: extent / Sector}
	c, err := Open(p, head)
	require.NoError(t, err)
	require.NoError(t, c.Write(far/Sector, block('B'), true))
	require.NoError(t, c.Close())
	assert.Equal(t, MatchFull, match(own, nil))
	assert.Equal(t, MatchFull, match(image(map[int64]byte{0: 'A', far: 'B'}), samples), "a duplicate")
	assert.Equal(t, MatchPartial, match(image(map[int64]byte{0: 'A'}), samples), "a clone of the same template")
	assert.Equal(t, MatchNone, match(image(nil), nil), "a new disk")

	c, err = Open(p, head)
	require.NoError(t, err)
	require.NoError(t, c.Write(far/Sector, block('C'), true))
	require.NoError(t, c.Abandon())
	assert.Equal(t, MatchFull, match(own, samples), "a crash leaves old checksums in the extents of the write intent")

	backup := map[int64]byte{0: 'R', far: 'S'}
	for _, name := range []string{restoredFile, writingFile} {
		require.NoError(t, os.Rename(image(backup), filepath.Join(p.Folder, name)))
		assert.Equal(t, MatchFull, match(image(backup), samples), "a restore has written it")
		assert.Equal(t, MatchNone, match(image(map[int64]byte{0: 'X', far: 'Y'}), samples))
		assert.Equal(t, MatchNone, match(image(nil), samples))
		require.NoError(t, os.Remove(filepath.Join(p.Folder, name)))
	}
}

func TestWeightOfEvidence(t *testing.T) {
	for c, want := range map[comparison]Match{
		{uncertainEqual: 1, differentSamples: 31}: MatchWeak,
		{equal: 900, differentSamples: 32}:        MatchFull,
		{equal: 900, different: 1}:                MatchFull,
		{equal: 900, different: 3}:                MatchPartial,
		{equal: 9, different: 1}:                  MatchPartial,
		{staleChecksums: 9}:                       MatchUnknown,
		{staleChecksums: 900}:                     MatchNone,
		{staleChecksums: 900, restored: 899}:      MatchFull,
		{staleChecksums: 900, restored: 890}:      MatchNone,
		{staleChecksums: 900, restoredBlank: 900}: MatchNone,
	} {
		assert.Equal(t, want, c.match(), "%+v", c)
	}
}

func TestNewDiskThatWasFilledBeforeACrashIsNoOtherDisk(t *testing.T) {
	const size = 2 << 20
	parts, err := (&layout.Layout{Extent: size, Sizes: []int64{size}}).Parts()
	require.NoError(t, err)
	p := Place{Folder: t.TempDir(), Parts: parts, Disks: []Disk{{File: "data", Size: size}}}
	head := intentlog.Head{Name: "db", VM: 1, Size: size, Extents: 1, ExtentSectors: size / Sector}
	c, err := Open(p, head)
	require.NoError(t, err)
	_, err = c.ReadExtent(0) // which gives its zeros checksums
	require.NoError(t, err)
	require.NoError(t, c.Close())

	c, err = Open(p, head)
	require.NoError(t, err)
	require.NoError(t, c.Write(0, bytes.Repeat([]byte{'A'}, size), true))
	require.NoError(t, c.Abandon())
	match, err := Recognize(p, 0, filepath.Join(p.Folder, "data"), nil)
	require.NoError(t, err)
	assert.Equal(t, MatchUnknown, match)
}

// After a power cut the guest may have filled any zeros. After a crash of the daemon it is known which it has.
func TestFilledZerosCountAgainstADeviceAfterADaemonCrash(t *testing.T) {
	const size = 2 << 20
	parts, err := (&layout.Layout{Extent: size, Sizes: []int64{size}}).Parts()
	require.NoError(t, err)
	p := Place{Folder: t.TempDir(), Recent: filepath.Join(t.TempDir(), "ring"), Parts: parts, Disks: []Disk{{File: "data", Size: size}}}
	head := intentlog.Head{Name: "db", VM: 1, Size: size, Extents: 1, ExtentSectors: size / Sector}
	c, err := Open(p, head)
	require.NoError(t, err)
	_, err = c.ReadExtent(0) // which gives its zeros checksums
	require.NoError(t, err)
	require.NoError(t, c.Write(0, make([]byte, sums.Block), true))
	require.NoError(t, c.Abandon())

	other := filepath.Join(t.TempDir(), "other")
	require.NoError(t, os.WriteFile(other, bytes.Repeat([]byte{'X'}, size), 0o600))
	match, err := Recognize(p, 0, other, nil)
	require.NoError(t, err)
	assert.Equal(t, MatchNone, match)
}
