package state

import (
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
		require.Equal(t, large*PageBytes, cap(p.data), "a guest that is busy again and again keeps its room")
	}
	take(10, 2)
	require.LessOrEqual(t, cap(p.data), usualRoom)
	require.Equal(t, 10, p.Len())
}
