package state

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// mirror is a guest's memory, and that of a twin which gets its checkpoints.
type mirror struct {
	t           require.TestingT
	encoder     *Encoder
	guest, twin map[Frame][]byte
	pages       Pages
	random      *rand.ChaCha8
}

func newMirror(t require.TestingT, cached int) *mirror {
	return &mirror{t: t, encoder: NewEncoder(cached), guest: map[Frame][]byte{}, twin: map[Frame][]byte{}, random: rand.NewChaCha8([32]byte{})}
}

// write changes so many bytes of a page, and adds it to the next checkpoint.
func (m *mirror) write(f Frame, at, length int) {
	if m.guest[f] == nil {
		m.guest[f] = make([]byte, PageBytes)
	}
	_, _ = m.random.Read(m.guest[f][at:min(at+length, PageBytes)])
	m.pages.Add(f, m.guest[f])
}

// touch changes one word in each of n pages.
func (m *mirror) touch(first Frame, n int) {
	for f := range Frame(n) {
		m.write(first+f, 64, wordBytes)
	}
}

// checkpoint sends what was written, compares it with the twin, and returns how many pages went whole.
func (m *mirror) checkpoint() (whole int) {
	take := func(part []byte) {
		changes, err := Decode(part)
		require.NoError(m.t, err)
		for _, r := range changes.Absent {
			for f := r.First; f < r.End; f++ {
				delete(m.twin, f)
			}
		}
		for i, f := range changes.Frames {
			if m.twin[f] == nil || Shared(f) {
				m.twin[f] = bytes.Repeat([]byte{0xa5}, PageBytes) // new memory has any content, and the toolstack writes to shared pages
			}
			if changes.Apply(i, m.twin[f]); changes.forms[i] == 0 {
				whole++
			}
		}
	}
	if len(m.pages.Absent) > 0 {
		part, _ := m.encoder.EncodeAbsent(nil, &m.pages, 0)
		take(part)
	}
	m.encoder.EncodeAll(&m.pages, func(room int) []byte { return make([]byte, 0, room) }, take)
	require.Equal(m.t, len(m.guest), len(m.twin))
	for _, f := range m.pages.Frames {
		if !bytes.Equal(m.guest[f], m.twin[f]) {
			require.Failf(m.t, "the twin differs", "frame %#x", f)
		}
	}
	cache := &m.encoder.cache
	require.LessOrEqual(m.t, len(cache.ring), cache.capacity)
	require.Equal(m.t, len(cache.ring), len(cache.index))
	m.pages.Reset()
	return whole
}

// Whatever is written, given up or copied twice, and however the cache is resized, the twin's pages equal the guest's.
func TestTwinEqualsGuestWithAnyCache(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const frames, base = 12, SharedFirst - 10
		size, frame := rapid.IntRange(0, frames), rapid.Uint64Range(uint64(base), uint64(base+frames-1))
		m := newMirror(t, size.Draw(t, "cached"))
		for range rapid.IntRange(1, 40).Draw(t, "checkpoints") {
			switch rapid.IntRange(0, 7).Draw(t, "before") {
			case 6:
				m.encoder.Resize(size.Draw(t, "cached"))
			case 7:
				first := Frame(frame.Draw(t, "absent"))
				r := Range{first, first + 1 + Frame(size.Draw(t, "more"))}
				m.pages.AddAbsent(r)
				for f := r.First; f < r.End; f++ {
					delete(m.guest, f)
				}
			}
			for range rapid.IntRange(0, 2*frames).Draw(t, "writes") {
				length := rapid.SampledFrom([]int{0, 1, 9, 700, worthwhile - wordBytes, PageBytes}).Draw(t, "length")
				m.write(Frame(frame.Draw(t, "frame")), rapid.IntRange(0, PageBytes-1).Draw(t, "at"), length)
			}
			m.pages.Recurring = rapid.Bool().Draw(t, "recurring")
			m.checkpoint()
		}
	})
}

// Threads share no entry of the cache, although frames repeat and entries are evicted.
func TestParallelEncoding(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(maxThreads))
	m, random := newMirror(t, 1000), rand.New(rand.NewPCG(1, 2))
	for range 4 {
		for range 3*threadPages + 300 {
			m.write(Frame(random.IntN(3000)), random.IntN(PageBytes), 1<<random.IntN(13))
		}
		m.checkpoint()
	}
}

// The pages that go whole grow with the excess over the cache, whether a cycle takes one checkpoint or many.
func TestCacheHasNoCliff(t *testing.T) {
	const cached = 400
	for _, c := range []struct{ pages, perCheckpoint, mostWhole int }{
		{cached, cached, 0}, {cached + 1, cached + 1, 2}, {cached + 40, 20, 50}, {2 * cached, 2 * cached, 460}, {2 * cached, 20, 460},
	} {
		m, whole := newMirror(t, cached), 0
		for range 6 {
			whole = 0
			for first := 0; first < c.pages; first += c.perCheckpoint {
				m.touch(Frame(first), c.perCheckpoint)
				whole += m.checkpoint()
			}
		}
		require.LessOrEqual(t, whole, c.mostWhole, "%+v", c)
	}
}

func TestBusyPagesSurviveAScanAndAResize(t *testing.T) {
	m := newMirror(t, 200)
	for range 2 {
		m.touch(0, 100)
		m.checkpoint()
	}
	m.touch(1000, 600)
	m.checkpoint()
	for _, cached := range []int{200, 190, 400} {
		m.encoder.Resize(cached)
		m.touch(0, 100)
		require.Zero(t, m.checkpoint(), "%d pages", cached)
	}
}

func TestCacheFollowsTheWorkingSet(t *testing.T) {
	m, whole := newMirror(t, 100), 0
	for _, first := range []Frame{0, 1000} {
		for range 50 {
			m.touch(first, 80)
			whole = m.checkpoint()
		}
		require.Zero(t, whole)
	}
}

func TestPageThatChangesWholeIsRarelyKept(t *testing.T) {
	m, kept := newMirror(t, 1), 0
	for range 100 {
		m.write(1, 0, PageBytes)
		if m.checkpoint(); m.encoder.cache.index[1].valid {
			kept++
		}
	}
	require.LessOrEqual(t, kept, 10)
	for range maxBypass + 1 {
		m.touch(1, 1)
		m.checkpoint()
	}
	m.touch(1, 1)
	require.Zero(t, m.checkpoint(), "it is cached again once it changes lightly")
}

// Pages that stay in the dirty log come with every checkpoint. They cost no bytes, even if the cache was full or they had changed whole.
func TestRecurringPagesAreLeftOutUntilTheyChange(t *testing.T) {
	m := newMirror(t, 100)
	m.touch(1000, 100)
	m.checkpoint()
	for _, length := range []int{PageBytes, PageBytes, PageBytes, 0} {
		for f := range Frame(80) {
			m.write(f, 0, length)
		}
		m.pages.Recurring = true
		require.Equal(t, min(length, 80), m.checkpoint())
	}
	require.Equal(t, 80, m.encoder.Unchanged())

	m.write(0, 0, 0)
	m.touch(1, 1)
	part, n := m.encoder.Encode(nil, &m.pages, 0)
	changes, err := Decode(part)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	require.Equal(t, []Frame{1}, changes.Frames)
}

// BenchmarkEncodeLightChanges encodes checkpoints of 50,000 pages, in each of which 64 bytes have changed.
func BenchmarkEncodeLightChanges(b *testing.B) {
	const n = 50_000
	var pages Pages
	content := bytes.Repeat([]byte{1}, PageBytes)
	pages.AddAll(make([]Frame, n), func(int) []byte { return content })
	for i := range pages.Frames {
		pages.Frames[i] = Frame(i)
	}
	encoder, size, round := NewEncoder(n), 0, uint64(0)
	encode := func() {
		size, round = 0, round+1
		for i := range n {
			for w := range 8 {
				binary.LittleEndian.PutUint64(pages.Page(i)[1024+w*wordBytes:], round)
			}
		}
		encoder.EncodeAll(&pages, func(int) []byte { return make([]byte, 0, 32<<10) }, func(part []byte) { size += len(part) })
	}
	encode()
	b.SetBytes(n * PageBytes)
	for b.Loop() {
		encode()
	}
	b.ReportMetric(float64(size)/1e6, "wire-MB")
}

// Pages that are compared instead of copied arrive too, although their entries are evicted, their frames given up, or they are patched.
func TestTwinEqualsGuestWhenPagesAreCompared(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newMirror(t, rapid.IntRange(0, 8).Draw(t, "cached"))
		for range rapid.IntRange(1, 30).Draw(t, "checkpoints") {
			frames := rapid.SliceOfNDistinct(rapid.SampledFrom([]Frame{0, 1, 2, 3, 4, 5, 6, 7}), 1, 8, rapid.ID).Draw(t, "frames")
			for _, f := range frames {
				m.write(f, 0, rapid.SampledFrom([]int{0, 0, 9, PageBytes}).Draw(t, "length"))
			}
			m.pages.Reset()
			m.pages.Base, m.pages.Recurring = m.encoder, rapid.Bool().Draw(t, "recurring")
			m.pages.AddAll(frames, func(i int) []byte { return m.guest[frames[i]] })
			switch first := frames[0]; rapid.IntRange(0, 3).Draw(t, "afterwards") {
			case 2:
				m.pages.AddAbsent(Range{first, first + 1})
			case 3:
				m.guest[first][100]++
				m.pages.Page(0)[100]++
			}
			m.checkpoint()
		}
	})
}

func TestEncodingConsumesTheRoomOfALargeCheckpoint(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(maxThreads))
	m := newMirror(t, 1000)
	for range 2 {
		m.touch(0, 3*threadPages+300)
		m.pages.Consume = true
		m.checkpoint()
		require.Equal(t, KeptPages, m.pages.Room())
	}
}

func TestAHoleLeavesUnchangedPagesUncopied(t *testing.T) {
	m := newMirror(t, 100)
	for range 3 {
		m.touch(0, 2)
		m.checkpoint()
	}
	m.pages.Base = m.encoder
	m.pages.AddAll([]Frame{0, 1}, func(i int) []byte { return m.guest[Frame(i)] })
	m.pages.AddAbsent(Range{1, 50})
	m.encoder.EncodeAbsent(nil, &m.pages, 0)
	require.True(t, m.pages.isUnchanged(0))
	require.False(t, m.pages.isUnchanged(1))
}
