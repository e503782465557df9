package daemon

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/sums"
)

// TestParcelsGo: what belongs to no operation under way is given back, whichever life of a mirror it was for.
func TestParcelsGo(t *testing.T) {
	const life = uint64(3) << 40
	p, data := parcels{most: 1 << 20}, sums.Data{Bytes: make([]byte, 100)}
	for _, id := range []uint64{life - 1<<40 | 9, life | 1, life | 2, life | 3} {
		p.put(0, id, data)
	}
	p.forget(life | 2)
	require.Equal(t, 200, p.bytes)
	require.Zero(t, p.get(0, life|1))
	require.Equal(t, data, p.get(0, life|2))
	p.tidy(time.Now().Add(-time.Minute))
	require.Equal(t, 200, p.bytes)
	p.tidy(time.Now().Add(time.Minute))
	require.Zero(t, p.bytes)
	require.Nil(t, p.first)
	require.Nil(t, p.last)
	p.put(0, 1, data)
	p.forget(0)
	require.Zero(t, p.bytes, "the VM runs elsewhere")
}
