package view

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// memory is a disk.
type memory struct {
	mu   sync.Mutex
	data []byte
	err  error
}

func (m *memory) ReadAt(b []byte, at int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return copy(b, m.data[at:]), m.err
}

func (m *memory) write(s *View, at, n int64, value byte) {
	s.Preserve(at, n)
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(m.data[at:], bytes.Repeat([]byte{value}, int(n)))
}

const size = 16*Chunk + 512

func open(t *testing.T, cfg Config) (*View, *memory) {
	disk := &memory{data: make([]byte, size)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(disk.data)
	clear(disk.data[8*Chunk : 10*Chunk])
	cfg.Disk, cfg.Size, cfg.Folder = disk, size, t.TempDir()
	s, err := New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s, disk
}

func randomRange(r *rand.Rand) (at, n int64) {
	at = r.Int64N(size)
	return at, 1 + r.Int64N(min(3*Chunk, size-at))
}

func TestViewStaysWhileTheDiskIsWritten(t *testing.T) {
	s, disk := open(t, Config{})
	want := slices.Clone(disk.data)
	var writers sync.WaitGroup
	defer writers.Wait()
	for seed := range uint64(4) {
		writers.Go(func() {
			r := rand.New(rand.NewPCG(seed, 1))
			for range 20 {
				at, n := randomRange(r)
				disk.write(s, at, n, 0xee)
			}
		})
	}
	r := rand.New(rand.NewPCG(9, 1))
	for i := range 200 {
		at, n := randomRange(r)
		if i%10 == 0 {
			data := bytes.Repeat([]byte{byte(i)}, int(n))
			_, err := s.WriteAt(data, at)
			require.NoError(t, err)
			copy(want[at:], data)
			continue
		}
		got := make([]byte, n)
		_, err := s.ReadAt(got, at)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want[at:at+n], got), "%d bytes at %d", n, at)
	}
}

func TestOverlayLeavesTheDiskAndNoFile(t *testing.T) {
	s, disk := open(t, Config{})
	before := slices.Clone(disk.data)
	_, err := s.WriteAt([]byte("overlay"), Chunk-3)
	require.NoError(t, err)
	require.True(t, bytes.Equal(before, disk.data))
	require.False(t, s.Untouched(Chunk, 1))
	require.True(t, s.Untouched(2*Chunk, size))
	files, err := os.ReadDir(s.cfg.Folder)
	require.NoError(t, err)
	require.Empty(t, files)
	_, err = s.WriteAt(make([]byte, 2), size-1)
	require.ErrorContains(t, err, "outside")
}

func TestFailureIsTheReaders(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		cfg        Config
		disk, want error
	}{
		"limit":      {cfg: Config{Limit: 2 * Chunk}, want: ErrFull},
		"reserve":    {cfg: Config{Reserve: math.MaxInt64}, want: ErrFull},
		"unreadable": {disk: broken, want: broken},
	} {
		t.Run(name, func(t *testing.T) {
			s, disk := open(t, c.cfg)
			disk.err = c.disk
			disk.write(s, 0, 3*Chunk, 1)
			<-s.Failed()
			_, err := s.ReadAt(make([]byte, 1), 5*Chunk)
			require.ErrorIs(t, err, c.want)
		})
	}
}

func TestZerosAndReleasedChunksTakeNoSpace(t *testing.T) {
	s, disk := open(t, Config{})
	disk.write(s, 7*Chunk, 4*Chunk, 1)
	require.EqualValues(t, 2*Chunk, s.Spilled())
	s.Release(1, size-1)
	require.True(t, s.Needs(0, size))
	require.False(t, s.Needs(Chunk, size))
	disk.write(s, 0, size, 2)
	require.EqualValues(t, Chunk, s.Spilled(), "only the first chunk is still needed")
	_, err := s.ReadAt(make([]byte, 1), size-1)
	require.ErrorContains(t, err, "released")
}
