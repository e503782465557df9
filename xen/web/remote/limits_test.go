package remote

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestGate(t *testing.T) {
	g := gate{total: 3, each: 2}
	var leaves []func()
	for i, want := range []bool{true, true, false, true, false} {
		leave, ok := g.enter([]string{"a", "a", "a", "b", "c"}[i])
		require.Equal(t, want, ok, i)
		if ok {
			leaves = append(leaves, leave)
		}
	}
	for _, leave := range leaves {
		leave()
	}
	assert.Zero(t, g.open)
	assert.Empty(t, g.byKey)
}

func TestBucketsAreBounded(t *testing.T) {
	b := buckets{rate: 1, burst: 1}
	for i := range 2*maxBuckets + 1 {
		b.of(strconv.Itoa(i))
		require.LessOrEqual(t, len(b.byKey), maxBuckets)
	}
}
