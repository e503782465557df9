package checkpoint

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoinReplies(t *testing.T) {
	replies := func(first, end int) (frames [][]byte) {
		for i := first; i < end; i++ {
			frames = append(frames, []byte{byte(i >> 8), byte(i)})
		}
		return frames
	}
	type nics = [][][]byte
	for name, c := range map[string]struct{ earlier, later, want nics }{
		"in order, by NIC":   {nics{replies(0, 2), replies(7, 8)}, nics{replies(2, 5), nil}, nics{replies(0, 5), replies(7, 8)}},
		"the oldest go":      {nics{replies(0, 200)}, nics{replies(200, 400)}, nics{replies(400-maxReplies, 400)}},
		"no later one goes":  {nics{replies(0, 9)}, nics{replies(9, 280)}, nics{replies(9, 280)}},
		"a NIC was replaced": {nics{replies(0, 2), nil}, nics{replies(2, 3)}, nics{replies(2, 3)}},
	} {
		require.Equal(t, c.want, joinReplies(c.earlier, c.later), name)
	}
}
