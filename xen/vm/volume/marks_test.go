package volume

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

func (v testVolume) beginMark() []string {
	mark, err := v.BeginMark(v.t.Context())
	require.NoError(v.t, err)
	return []string{mark}
}

func fingerprintsOf(data []byte) (fingerprints []uint64) {
	for piece := range slices.Chunk(data, disk.PieceBytes) {
		fingerprint := sums.Fingerprint(piece)
		if device.IsBlank(piece) {
			fingerprint = 0
		}
		fingerprints = append(fingerprints, fingerprint)
	}
	return fingerprints
}

// backUp brings a backup up to date, closes the image, and returns how many pieces it has read.
func (v testVolume) backUp(image *Image, marks []string, backup [][]byte) (read int) {
	defer image.Close()
	for index, data := range backup {
		unchanged, err := image.Unchanged(marks, index, 0, fingerprintsOf(data))
		require.NoError(v.t, err)
		zerosUntil := 0 // a hole can be passed only once, and may reach beyond its piece
		for n, piece := range slices.Collect(slices.Chunk(data, disk.PieceBytes)) {
			if unchanged[n] {
				continue
			}
			read++
			clear(piece)
			for start, at := n*disk.PieceBytes, max(n*disk.PieceBytes, zerosUntil); at < start+len(piece); {
				passed, sparse, err := image.Next(index, int64(at), piece[at-start:])
				require.NoError(v.t, err)
				if at += passed; sparse {
					zerosUntil = at
				}
			}
		}
	}
	return read
}

func TestIncrementalBackupShowsItsInstant(t *testing.T) {
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 0))
		v := openRandomLayout(newHost(t), random)
		disks := [][]byte{make([]byte, v.disks[0].Size), make([]byte, v.disks[1].Size)}
		backup := [][]byte{bytes.Clone(disks[0]), bytes.Clone(disks[1])}
		var marks []string
		for range 5 {
			next := v.beginMark()
			require.NoError(t, v.scribble(random, disks, random.IntN(3)))
			image, instant := v.takeImage(), [][]byte{bytes.Clone(disks[0]), bytes.Clone(disks[1])}
			guest := async(func() error { return v.scribble(random, disks, 3) })
			v.backUp(image, marks, backup)
			require.NoError(t, <-guest)
			require.True(t, slices.EqualFunc(instant, backup, bytes.Equal), "seed %d", seed)
			marks = next
		}
		next := v.beginMark()
		v.backUp(v.takeImage(), marks, backup)
		require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 2}))
		require.Zero(t, v.backUp(v.takeImage(), next, backup), "seed %d", seed)
		v.stop()
	}
}

func TestMarksOfAClosedCopy(t *testing.T) {
	v, backup := openVolume(t), [][]byte{make([]byte, 1<<20)}
	whileOpen := v.beginMark()
	require.NoError(t, v.perform().Write(0, block(1), false))
	v.do(func() { v.offline.takeBaseline(1) })
	v.Wait()
	whileClosed := v.beginMark()
	require.Equal(t, 1, v.backUp(v.takeImage(), whileOpen, backup))
	require.Equal(t, block(1), backup[0][:sums.Block])
	require.Zero(t, v.backUp(v.takeImage(), whileClosed, backup))
}

func TestUnchangedDoubtsWhatDoesNotFit(t *testing.T) {
	v, data := openVolume(t), bytes.Repeat([]byte{1}, 1<<20)
	require.NoError(t, v.perform().Write(0, data, false))
	marks, right := v.beginMark(), sums.Fingerprint(data)
	image := v.takeImage()
	defer image.Close()
	unchanged := func(marks []string, fingerprint uint64) bool {
		found, err := image.Unchanged(marks, 0, 0, []uint64{fingerprint})
		require.NoError(t, err)
		return found[0]
	}
	require.False(t, unchanged(marks, 0))
	require.False(t, unchanged(marks, right+2))
	require.False(t, unchanged([]string{"", "1-1-1", marks[0] + "0"}, right))
	image.layoutHash++
	require.False(t, unchanged(marks, right))
	image.layoutHash--

	_, err := image.Unchanged(marks, 0, 0, []uint64{right, right})
	require.ErrorContains(t, err, "has no byte")
	_, err = image.Unchanged(marks, 0, sums.Block, []uint64{right})
	require.Error(t, err)

	require.True(t, unchanged(append([]string{"another"}, marks...), right))
	require.False(t, image.view.Needs(0, 1<<20))
}
