package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

var markingAhead = Config{Extents: 1024, ActiveExtents: 1024, MarkAhead: 64}

func TestSequentialWritesShareRecords(t *testing.T) {
	for _, sectors := range []uint32{88, 256, 2048} { // blkfront's requests do not divide an extent
		g := newPrompt(markingAhead)
		for at := uint64(0); at+uint64(sectors) <= 1024*2048; at += uint64(sectors) {
			g.Request(g.now, &model.IO{ID: 1, Op: model.OpWrite, Sector: at, Count: sectors}, &g.out)
			g.perform()
		}
		require.LessOrEqual(t, g.records, 24, "writes of %d sectors", sectors)
		require.Equal(t, 1024, g.marked.Len())
	}
}

func TestScatteredWritesMarkNothingAhead(t *testing.T) {
	g := newPrompt(markingAhead)
	for extent := range 10 {
		g.write(extent)
	}
	require.Equal(t, 10, g.marked.Len())
}

func TestReplicaKeepsMarksAheadOfANewerWrite(t *testing.T) {
	var out model.Effects
	r := NewReplica(1, Config{Extents: 8, ExtentSectors: 8}, model.NewBitmap(8), 1<<40)
	r.Open(1, 1, &out)
	out.Reset()
	r.Write(&model.Message{Session: 1, Seq: 1, Count: 1<<32 - 1, IO: model.IO{Op: model.OpWrite, Sector: 40, Count: 8}}, &out)
	require.Equal(t, []uint32{5, 7}, []uint32{out.List[0].First, out.List[0].Last}, "up to the end of the disk")

	stable := model.NewBitmap(8)
	stable.Set(7)
	r.Stable(&model.Message{Session: 1, Data: stable.Bytes()}, &out)
	require.Len(t, out.List, 1, "it would be taken out of the record that is under way")
}
