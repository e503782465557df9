package hypercall

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/state"
)

// domain is memory that can be mapped, of which some frames are missing.
type domain struct {
	missing map[state.Frame]bool
	asked   int // frames
	all     uint64
	given   byte // what is in its pages, besides their numbers
}

func (d *domain) get(frames []state.Frame) (*Mapping, error) {
	memory, err := unix.Mmap(-1, 0, len(frames)*state.PageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANON)
	m := &Mapping{memory: memory, missing: make([]bool, len(frames))}
	for i, f := range frames {
		m.missing[i] = d.missing[f]
		memory[i*state.PageBytes] = byte(f) + d.given
	}
	d.asked += len(frames)
	return m, err
}

func TestKept(t *testing.T) {
	d := &domain{missing: map[state.Frame]bool{3: true}}
	k := &Kept{get: d.get, now: time.Now, most: 100}
	look := func(frames ...state.Frame) {
		require.NoError(t, k.Map(frames, d.all))
		for _, f := range frames {
			if d.missing[f] {
				require.Nil(t, k.Page(f))
			} else {
				require.Equal(t, byte(f)+d.given, k.Page(f)[0])
			}
		}
	}
	look(1, 2, 3)
	look(3, 2, 4)
	require.Equal(t, 4, d.asked, "what is mapped is not mapped again")

	d.missing[3] = false
	k.Forget([]state.Frame{3})
	look(3)

	d.all, d.given = 1, 7 // some pages were taken from it, and others given back in their place
	look(1, 2, 3)

	for f := range state.Frame(2 * mostMaps) { // one page at a time, as a quiet guest changes them
		look(f % 90)
		look(100 + f)
		require.LessOrEqual(t, len(k.maps), mostMaps+1)
		require.LessOrEqual(t, k.mapped, 100+1)
	}
	require.NoError(t, k.Close())
	look(1)
	require.NoError(t, k.Close())
}
