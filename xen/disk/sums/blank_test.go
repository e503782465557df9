package sums

import (
	"maps"
	"math"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// sparseFile has holes, and loses any of its unsynced sectors in a power cut.
type sparseFile struct {
	size           int64
	cached, medium map[int64][sector]byte
	bytes          int  // read and written
	lies           bool // it calls unsynced data a hole
	fail           func() bool
}

func newSparseFile(size int64) *sparseFile {
	return &sparseFile{size: size, cached: map[int64][sector]byte{}, medium: map[int64][sector]byte{}, fail: func() bool { return false }}
}

func (f *sparseFile) ReadAt(b []byte, at int64) (int, error) {
	f.bytes += len(b)
	for part := range slices.Chunk(b, sector) {
		content := f.cached[at]
		copy(part, content[:])
		at += sector
	}
	return len(b), nil
}

func (f *sparseFile) WriteAt(b []byte, at int64) (int, error) {
	if f.fail() {
		return 0, syscall.EIO
	}
	f.bytes += len(b)
	for part := range slices.Chunk(b, sector) {
		var content [sector]byte
		copy(content[:], part)
		f.cached[at] = content
		at += sector
	}
	return len(b), nil
}

func (f *sparseFile) NextData(at int64) int64 {
	known, next := f.cached, int64(math.MaxInt64)
	if f.lies {
		known = f.medium
	}
	for position := range known {
		if position >= at {
			next = min(next, position)
		}
	}
	return next
}

func (f *sparseFile) Sync() error {
	if f.fail() {
		return syscall.EIO
	}
	f.medium = maps.Clone(f.cached)
	return nil
}

func (f *sparseFile) Size() int64 { return f.size }
func (*sparseFile) Close() error  { return nil }

func (f *sparseFile) cutPower(t *rapid.T) {
	for _, at := range slices.Sorted(maps.Keys(f.cached)) {
		if old, found := f.medium[at]; (!found || old != f.cached[at]) && rapid.Bool().Draw(t, "written") {
			f.medium[at] = f.cached[at]
		}
	}
	f.cached = maps.Clone(f.medium)
}

// mappedTable is the two files of a table.
type mappedTable struct{ table, blank *sparseFile }

func newMappedTable(t require.TestingT, size int64) mappedTable {
	m := mappedTable{newSparseFile(Bytes(size)), newSparseFile(BlankMapBytes(size))}
	require.NoError(t, NewBlankMap(m.blank).Renew(0, 1))
	return m
}

func (m mappedTable) open(t require.TestingT) *Sums {
	blank, err := OpenBlankMap(m.blank, 1)
	require.NoError(t, err)
	s := NewCache(pageSize).Open(m.table)
	s.UseBlankMap(blank)
	return s
}

// The table behaves like an array of sums. After a crash each block has a sum that it has had since the last Sync.
func TestHolesAndMapAreInvisible(t *testing.T) {
	const blocks = 2*pageSums + groupSums + 5
	rapid.Check(t, func(t *rapid.T) {
		files := newMappedTable(t, blocks*Block)
		files.table.lies = true
		s, want, may := files.open(t), make([]Sum, blocks), make([][]Sum, blocks)
		read := func(s *Sums) []Sum {
			got := make([]Sum, blocks)
			require.NoError(t, s.Read(0, got))
			return got
		}
		settle := func() {
			for i := range may {
				may[i] = []Sum{want[i]}
			}
		}
		settle()
		works := -1 // so many more writes and syncs succeed
		files.table.fail = func() bool {
			if works > 0 {
				works--
				return false
			}
			return works == 0
		}
		files.blank.fail = files.table.fail
		pick := func(t *rapid.T) (first, n int) {
			unit := rapid.SampledFrom([]int{1, groupSums, groupSums, pageSums}).Draw(t, "unit")
			first = rapid.IntRange(0, (blocks-1)/unit).Draw(t, "first") * unit
			return first, min(blocks-first, rapid.IntRange(1, 3).Draw(t, "n")*unit)
		}
		write := func(t *rapid.T) {
			first, n := pick(t)
			sum := rapid.SampledFrom([]Sum{Blank, 0, Blank, 0, 7, 8}).Draw(t, "sum")
			require.NoError(t, s.Write(int64(first), slices.Repeat([]Sum{sum}, n)))
			for i := first; i < first+n; i++ {
				want[i], may[i] = sum, append(may[i], sum)
			}
		}
		cutPower := func(t *rapid.T) {
			works = -1
			files.table.cutPower(t)
			files.blank.cutPower(t)
			s, want = files.open(t), read(files.open(t))
			for i, sum := range want {
				if !slices.Contains(may[i], sum) {
					t.Fatalf("block %d has %d, and not one of %v", i, sum, may[i])
				}
			}
			settle()
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": write, "write too": write,
			"read": func(t *rapid.T) {
				first, n := pick(t)
				got := make([]Sum, n)
				require.NoError(t, s.Read(int64(first), got))
				require.Equal(t, want[first:][:n], got)
				run, err := s.BlankRun(int64(first), int64(n))
				require.NoError(t, err)
				require.EqualValues(t, slices.IndexFunc(append(got, 1), func(s Sum) bool { return s != 0 && s != Blank }), run)
			},
			"sync": func(t *rapid.T) {
				require.NoError(t, s.Sync())
				settle()
				for i, sum := range read(New(files.table)) {
					if sum != want[i] && (sum != 0 || want[i] != Blank) {
						t.Fatalf("without the map, block %d has %d in place of %d", i, sum, want[i])
					}
				}
			},
			"compact": func(t *rapid.T) {
				first := rapid.IntRange(0, 1).Draw(t, "page") * pageSums
				for i := first; i < first+pageSums; i += groupSums {
					if group := want[i:][:groupSums]; !isBlank(group) {
						clear(group)
					}
				}
				for i := first; i < first+pageSums; i++ {
					may[i] = append(may[i], want[i])
				}
				works = rapid.IntRange(-1, 6).Draw(t, "works")
				if s.Compact(int64(first), pageSums) != nil {
					cutPower(t)
					return
				}
				works = -1
				require.False(t, s.Stores(int64(first)))
			},
			"kill": func(t *rapid.T) {
				require.NoError(t, s.WriteOut())
				s = files.open(t)
				require.Equal(t, want, read(files.open(t)))
			},
			"power cut": func(t *rapid.T) {
				works = rapid.IntRange(0, 6).Draw(t, "works")
				if s.Sync() == nil {
					settle()
				}
				cutPower(t)
			},
		})
	})
}

func TestHolesCostNeitherIONorMemory(t *testing.T) {
	const size = 64 << 30
	files := newMappedTable(t, size)
	s, blank, got := files.open(t), slices.Repeat([]Sum{Blank}, pageSums/4), make([]Sum, pageSums/4)
	for first := int64(0); first < size/Block; first += pageSums / 4 {
		require.NoError(t, s.Write(first, blank))
	}
	require.NoError(t, s.Sync())
	require.Zero(t, files.table.bytes)
	require.Zero(t, s.cache.Used())

	s = files.open(t)
	run, err := s.BlankRun(0, size/Block)
	require.NoError(t, err)
	require.EqualValues(t, size/Block, run)
	require.NoError(t, s.Read(size/Block/2, got))
	require.Equal(t, blank, got)
	require.Equal(t, pageSize, files.table.bytes, "the first page shows that it is worth asking for a hole")
}

func TestLostPageDoesNotPassForBlank(t *testing.T) {
	files := newMappedTable(t, pageSums*Block)
	s, got := files.open(t), make([]Sum, 1)
	require.NoError(t, s.Write(0, slices.Repeat([]Sum{Blank}, pageSums)))
	require.NoError(t, s.Write(0, []Sum{7}))
	require.NoError(t, s.Sync())
	clear(files.table.cached)
	require.NoError(t, files.open(t).Read(0, got))
	require.Zero(t, got[0])
}

// badSector cannot read one sector of a file.
type badSector struct {
	*sparseFile
	at int64
}

func (f badSector) ReadAt(b []byte, at int64) (int, error) {
	if at == f.at {
		return 0, syscall.EIO
	}
	return f.sparseFile.ReadAt(b, at)
}

func TestUnreadableMapHasNoBits(t *testing.T) {
	files := newMappedTable(t, pageSums*Block)
	s, got := files.open(t), make([]Sum, pageSums)
	require.NoError(t, s.Write(0, blankGroup[:]))
	require.NoError(t, s.Sync())

	blank, err := OpenBlankMap(badSector{files.blank, sector}, 1)
	require.NoError(t, err)
	s = New(files.table)
	s.UseBlankMap(blank)
	require.NoError(t, s.Read(0, got))
	require.Zero(t, slices.Max(got))
	require.ErrorIs(t, blank.Load(), syscall.EIO)

	_, err = OpenBlankMap(badSector{files.blank, 0}, 1)
	require.ErrorIs(t, err, ErrUnreadableMap)
}

func TestDamagedMapHasNoBits(t *testing.T) {
	files := newMappedTable(t, pageSums*Block)
	s, got := files.open(t), make([]Sum, pageSums)
	require.NoError(t, s.Write(0, blankGroup[:]))
	require.NoError(t, s.Sync())
	flip := func(at int64) {
		content := files.blank.cached[at]
		content[0] ^= 2
		files.blank.cached[at] = content
	}
	flip(sector)
	require.NoError(t, files.open(t).Read(0, got))
	require.Zero(t, slices.Max(got))

	for _, opening := range []uint64{0, 2} {
		_, err := OpenBlankMap(files.blank, opening)
		require.ErrorIs(t, err, ErrStaleMap)
	}
	flip(0)
	_, err := OpenBlankMap(files.blank, 1)
	require.ErrorIs(t, err, ErrStaleMap)
}
