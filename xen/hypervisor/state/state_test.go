package state

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRoomFollowsTheCheckpoints(t *testing.T) {
	var p Pages
	page := make([]byte, PageBytes)
	take := func(pages, times int) {
		for range times {
			p.Reset()
			p.Grow(pages)
			for f := range pages {
				p.Add(Frame(f), page)
			}
		}
	}
	const large = 2 * usualRoom / PageBytes
	for range 3 {
		take(large, 1)
		take(10, patience-1)
		require.Equal(t, large, p.Room(), "a guest that is busy again and again keeps its room")
	}
	take(10, 2)
	require.LessOrEqual(t, p.Room()*PageBytes, usualRoom)
	require.Equal(t, 10, p.Len())
}

func TestAddAllEqualsAdd(t *testing.T) {
	for _, n := range []int{0, 1, 300, 2*threadPages + 1} {
		memory, frames := make([]byte, n*PageBytes), make([]Frame, n)
		page := func(i int) []byte { return memory[i*PageBytes:][:PageBytes] }
		var one, all Pages
		one.Add(9, blankPage[:])
		all.Add(9, blankPage[:])
		for i := range frames {
			frames[i] = Frame(3 * i)
			binary.LittleEndian.PutUint32(page(i)[PageBytes-4:], uint32(i+1))
			one.Add(frames[i], page(i))
		}
		all.AddAll(frames, page)
		require.Equal(t, one.Frames, all.Frames)
		for i := range one.Len() {
			require.True(t, bytes.Equal(one.Page(i), all.Page(i)), "page %d of %d", i, n)
		}
	}
}

func TestPreparedPagesDoNotAllocate(t *testing.T) {
	var p Pages
	frames, page := make([]Frame, 500), func(int) []byte { return blankPage[:] }
	p.Prepare(len(frames))
	room := &p.place(0)[0]
	require.Zero(t, testing.AllocsPerRun(3, func() {
		p.Reset()
		p.AddAll(frames, page)
	}))
	require.Same(t, room, &p.place(0)[0])
}
