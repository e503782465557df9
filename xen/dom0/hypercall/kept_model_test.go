package hypercall

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"holdfast/xen/hypervisor/state"
)

// modelDomain stamps each page that it maps with its frame and with the version of the memory there. A stale page has an old stamp.
type modelDomain struct {
	version map[state.Frame]uint32
	missing map[state.Frame]bool
	asked   map[state.Frame]bool // by the cache's user
	made    []*Mapping
	fail    bool
}

var errRefused = errors.New("the hypervisor refuses")

func (d *modelDomain) stamp(f state.Frame) uint64 { return uint64(f)<<32 | uint64(d.version[f]) }

func (d *modelDomain) get(frames []state.Frame) (*Mapping, error) {
	if len(frames) == 0 || len(frames) > Batch || slices.ContainsFunc(frames, func(f state.Frame) bool { return !d.asked[f] }) {
		return nil, errors.New("a mapping of a bad size, or of a frame that nobody has asked for")
	}
	if d.fail {
		return nil, errRefused
	}
	memory, err := unix.Mmap(-1, 0, len(frames)*state.PageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	m := &Mapping{memory: memory, missing: make([]bool, len(frames))}
	for i, f := range frames {
		m.missing[i] = d.missing[f]
		binary.LittleEndian.PutUint64(memory[i*state.PageBytes:], d.stamp(f))
	}
	d.made = append(d.made, m)
	return m, nil
}

// TestKeptNeverReturnsAStalePage reads every page that it gets, so one that is unmapped ends the test with a fault.
func TestKeptNeverReturnsAStalePage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &modelDomain{version: map[state.Frame]uint32{}, missing: map[state.Frame]bool{}, asked: map[state.Frame]bool{}}
		now, all := time.Unix(0, 0), uint64(0)
		k := &Kept{get: d.get, now: func() time.Time { return now }, most: rapid.IntRange(0, 80).Draw(t, "most")}
		defer k.Close()
		defer crowd(rapid.SampledFrom([]int{2, 5, mostMaps}).Draw(t, "mappings"))()
		some := rapid.SliceOfN(rapid.Map(rapid.Uint64Max(40), func(f uint64) state.Frame { return state.Frame(f * leafFrames / 4) }), 0, 12)
		change := func(t *rapid.T) []state.Frame {
			frames := some.Draw(t, "frames")
			for _, f := range frames {
				d.version[f]++
				d.missing[f] = rapid.Bool().Draw(t, "missing")
			}
			return frames
		}
		succeeded := func(t *rapid.T, err error) bool {
			if !d.fail || !errors.Is(err, errRefused) {
				require.NoError(t, err)
			}
			return err == nil
		}
		look := func(t *rapid.T) {
			frames := some.Draw(t, "frames")
			for _, f := range frames {
				d.asked[f] = true
			}
			if !succeeded(t, k.Map(frames, all)) {
				return
			}
			require.LessOrEqual(t, k.mapped, k.most+len(frames))
			for i, f := range frames {
				for _, page := range [][]byte{k.Nth(i), k.Page(f)} {
					if require.Equal(t, d.missing[f], page == nil); page != nil {
						require.Equal(t, d.stamp(f), binary.LittleEndian.Uint64(page))
					}
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"map": look, "map again": look, "map once more": look,
			"tidy": func(t *rapid.T) {
				now = now.Add(rapid.SampledFrom([]time.Duration{0, renewAfter / 3, renewAfter}).Draw(t, "after"))
				if succeeded(t, k.Tidy()) {
					require.LessOrEqual(t, k.mapped, k.most)
					require.LessOrEqual(t, len(k.maps), mapsLimit())
				}
			},
			"forget":     func(t *rapid.T) { k.Forget(change(t)) },
			"page count": func(t *rapid.T) { change(t); all++ },
			"close":      func(t *rapid.T) { change(t); require.NoError(t, k.Close()) },
			"refuse":     func(t *rapid.T) { d.fail = rapid.IntRange(0, 3).Draw(t, "refuse") == 3 },
			"": func(t *rapid.T) {
				pages := 0
				for _, m := range k.maps {
					pages += len(m.frames)
				}
				require.Equal(t, pages, k.mapped)
				for f := range d.asked {
					if s := k.index.get(f); s != 0 {
						m := k.byNumber[s.number()-1]
						require.True(t, slices.Contains(k.maps, m) && m.frames[s.place()] == f)
					}
				}
				for _, l := range k.index.leaves {
					require.True(t, slices.ContainsFunc(l.slots[:], func(s slot) bool { return s != 0 }), "empty leaves are freed")
				}
			},
		})
		require.NoError(t, k.Close())
		for _, m := range d.made {
			require.ErrorIs(t, m.Unmap(), unix.EINVAL, "nothing is left mapped")
		}
	})
	require.Zero(t, holders.Load())
}

// crowd adds so many other caches that one more gets that number of mappings.
func crowd(mappings int) (undo func()) {
	others := int32(processMaps/mappings - 1)
	holders.Add(others)
	return func() { holders.Add(-others) }
}
