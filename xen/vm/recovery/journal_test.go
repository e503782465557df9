package recovery

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const (
	testExtent = 64 << 10
	testSize   = 2*testExtent + 4608 // the last extent is short, and ends within a block
)

var testHead = intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: testSize, Extents: 3, ExtentSectors: testExtent / sector}

func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// site is a recovery copy on devices that lose power.
type site struct {
	t       testing.TB
	place   disk.Place
	shelf   *devicetest.Shelf
	copy    *disk.Copy
	journal *Journal
	encoder *encoder
	seq     model.Seq
	source  []byte // the disk after all entries so far
}

func newSite(t testing.TB, seed uint64) *site {
	parts, err := (&layout.Layout{Extent: testExtent, Sizes: []int64{testSize}}).Parts()
	require.NoError(t, err)
	s := &site{t: t, shelf: devicetest.New(seed), source: make([]byte, testSize)}
	s.place = disk.Place{Folder: filepath.Join(t.TempDir(), "db"), Parts: parts, Disks: []disk.Disk{{File: "data", Size: testSize}}, Devices: s.shelf}
	s.encoder, err = newEncoder()
	require.NoError(t, err)
	t.Cleanup(s.powerOff)
	return s
}

func (s *site) open(opt Options) (err error) {
	if s.copy, err = disk.Open(s.place, testHead); err == nil {
		err = Replay(s.place, s.copy)
	}
	if opt.Since = 5; err == nil {
		s.journal, err = Open(s.place, s.copy, opt)
	}
	return err
}

// crash ends the daemon. The page cache keeps what was written.
func (s *site) crash() {
	if s.journal != nil {
		_ = s.journal.Close()
	}
	if s.copy != nil {
		_ = s.copy.Abandon()
	}
	s.copy, s.journal = nil, nil
}

func (s *site) powerOff() {
	s.crash()
	s.shelf.PowerOff()
}

func (s *site) content() []byte {
	b := make([]byte, testSize)
	require.NoError(s.t, s.copy.Read(0, b))
	return b
}

func (s *site) write(at int, data []byte) error {
	s.seq++
	copy(s.source[at:], data)
	payload := s.encoder.encode(sums.Data{Bytes: data, Discard: device.IsBlank(data)}, false)
	return s.journal.Store(Entry{Seq: s.seq, Sector: uint64(at / sector), Count: uint32(len(data) / sector), Payload: payload})
}

func (s *site) extents(data []byte) (err error) {
	copy(s.source, data)
	for x := range int(testHead.Extents) {
		s.seq++
		payload := s.encoder.encode(sums.Data{Bytes: data[x*testExtent : min(testSize, (x+1)*testExtent)]}, false)
		err = errors.Join(err, s.journal.StoreExtent(s.seq, uint32(x), payload))
	}
	return err
}

func (s *site) seal(last model.Seq, number model.Epoch) error {
	return s.journal.Seal(last, Point{History: 5, Number: number, Maker: 7})
}

// firstPoint returns a site with point 1.
func firstPoint(t testing.TB) *site {
	s := newSite(t, 1)
	require.NoError(t, s.open(Options{Blank: true}))
	require.NoError(t, errors.Join(s.extents(noise(1, testSize)), s.seal(s.seq, 1), s.journal.Apply()))
	return s
}

// ship makes three points, until something fails. It returns the disk at each point that was begun, and the newest one that was sealed.
// Entries of the next point arrive before each seal, and the journal crosses into a second file.
func (s *site) ship() (points map[model.Epoch][]byte, sealed model.Epoch) {
	points = map[model.Epoch][]byte{}
	for i, entries := range []func() error{
		func() error { return errors.Join(s.extents(noise(1, testSize)), s.write(512, noise(2, 1024))) },
		func() error {
			return errors.Join(s.extents(noise(3, testSize)), s.write(4096, make([]byte, testExtent)))
		},
		func() error {
			return errors.Join(s.extents(noise(4, testSize)), s.write(0, bytes.Repeat([]byte("text"), 2048)))
		},
	} {
		number, err := model.Epoch(i+1), entries()
		last := s.seq
		points[number] = bytes.Clone(s.source)
		if errors.Join(err, s.write(testSize-512, noise(byte(9+i), 512)), s.seal(last, number)) != nil {
			break
		}
		if sealed = number; s.journal.Apply() != nil {
			break
		}
	}
	return points, sealed
}

// Whichever write or flush is the first to fail, the copy opens as a whole point, and no sealed point is lost.
func TestFailureAtEveryWrite(t *testing.T) {
	for name, end := range map[string]func(*site){"power cut": (*site).powerOff, "crash, then power cut": (*site).crash} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for n, done := int64(0), false; !done; n++ {
				s := newSite(t, uint64(n))
				var left atomic.Int64
				left.Store(math.MaxInt64)
				s.shelf.Fault = func(_ string, write bool) error {
					if write && left.Add(-1) < 0 {
						return syscall.EIO
					}
					return nil
				}
				require.NoError(t, s.open(Options{Blank: true}))
				left.Store(n)
				points, sealed := s.ship()
				done = left.Load() >= 0
				end(s)
				left.Store(math.MaxInt64)
				for range 2 {
					require.NoError(t, s.open(Options{}), "write %d", n)
					number := s.journal.Point().Number
					require.GreaterOrEqual(t, number, sealed, "write %d", n)
					require.True(t, number == 0 || bytes.Equal(points[number], s.content()), "write %d: the copy is not point %d", n, number)
					sealed = number
					s.powerOff()
				}
				require.True(t, !done || sealed == 3)
			}
		})
	}
}

func TestFullDiskKeepsThePoint(t *testing.T) {
	s := firstPoint(t)
	point := s.content()
	s.crash()
	s.shelf.Fault = func(file string, write bool) error {
		if write && strings.HasPrefix(file, segmentPrefix) {
			return syscall.ENOSPC
		}
		return nil
	}
	require.NoError(t, s.open(Options{}), "opening needs no space, so a fail-over works")
	require.ErrorIs(t, s.write(0, noise(2, 4096)), syscall.ENOSPC)
	require.ErrorIs(t, s.seal(s.seq, 2), syscall.ENOSPC)
	s.crash()
	require.NoError(t, s.open(Options{}))
	assert.Equal(t, model.Epoch(1), s.journal.Point().Number)
	assert.Equal(t, point, s.content())
}

func TestOnlyWhatMustBeAtomicIsJournaled(t *testing.T) {
	s := firstPoint(t)
	assert.Zero(t, s.journal.tail, "a first copy needs no second space")

	old, changed := s.content(), s.content()
	changed[testExtent]++
	require.NoError(t, s.extents(changed))
	assert.InDelta(t, testExtent, s.journal.tail, 100, "equal extents are skipped")
	assert.Equal(t, old, s.content())

	require.NoError(t, errors.Join(s.extents(old), s.seal(s.seq, 2), s.journal.Apply()))
	assert.Equal(t, old, s.content(), "an extent that equals the copy still has to undo an earlier entry")
}

func TestFormerHomeStaysWholeUntilTheFirstPoint(t *testing.T) {
	s := firstPoint(t)
	old := s.content()
	s.crash()
	require.NoError(t, Remove(s.place))
	require.NoError(t, s.open(Options{Preserve: true}))
	require.NoError(t, s.extents(noise(2, testSize)))
	assert.Equal(t, old, s.content())
	assert.EqualValues(t, testHead.Extents, s.copy.IntentLog().State().Marked.Len())
}

func TestDropAndInvalidEntries(t *testing.T) {
	s := firstPoint(t)
	want := s.content()
	require.NoError(t, errors.Join(s.write(0, noise(2, testSize)), s.write(0, noise(3, testSize)), s.journal.Drop()))
	assert.NoFileExists(t, s.journal.records.path(1))
	s.seq = 0
	require.NoError(t, errors.Join(s.write(512, noise(4, 512)), s.seal(1, 2), s.journal.Apply()))
	copy(want[512:], noise(4, 512))
	assert.Equal(t, want, s.content())

	for name, e := range map[string]Entry{
		"lost": {Count: 1, Payload: []byte{encodingLost}}, "no payload": {Count: 1}, "short": {Count: 1, Payload: []byte{encodingRaw, 1}},
		"outside": {Sector: testSize / sector, Count: 1, Payload: []byte{encodingZeros}},
	} {
		s.crash()
		require.NoError(t, s.open(Options{}))
		require.Error(t, s.journal.Store(e), name)
		require.Error(t, s.seal(1, 3), name)
	}
}

func TestDamageVoidsThePoint(t *testing.T) {
	for _, file := range []string{stateFile, segmentPrefix + "0"} {
		s := firstPoint(t)
		require.NoError(t, errors.Join(s.write(0, noise(2, 4096)), s.seal(s.seq, 2)))
		s.powerOff()
		path := filepath.Join(s.place.Folder, file)
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		b[40]++
		require.NoError(t, os.WriteFile(path, b, 0o600))

		require.ErrorIs(t, s.open(Options{}), ErrDamaged, file)
		s.powerOff()
		require.NoError(t, s.open(Options{}), file)
		assert.Zero(t, s.journal.Point(), file)
		assert.False(t, s.copy.Lost(), file)
	}
}

// After a fail-over the VM runs on the copy, and the state file is only a leftover.
func TestDamagedLeftoverKeepsTheCopy(t *testing.T) {
	s := firstPoint(t)
	require.NoError(t, errors.Join(s.write(0, noise(2, 4096)), s.seal(s.seq, 2)))
	openAsOwn := func() {
		s.powerOff()
		var err error
		s.copy, err = disk.Open(s.place, testHead)
		require.NoError(t, err)
		require.NoError(t, Replay(s.place, s.copy))
	}
	openAsOwn()
	s.powerOff()
	path := filepath.Join(s.place.Folder, stateFile)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	b[40]++
	require.NoError(t, os.WriteFile(path, b, 0o600))

	openAsOwn()
	assert.False(t, s.copy.Lost())
	assert.Equal(t, s.source, s.content())
	s.powerOff()
	require.NoError(t, s.open(Options{}))
	assert.Zero(t, s.journal.Point(), "nothing says any more which point it is")
}

func TestSnapshotStaysAtItsPoint(t *testing.T) {
	s := firstPoint(t)
	want, got := s.content(), make([]byte, testSize)
	view, err := s.journal.Snapshot()
	require.NoError(t, err)
	defer view.Close()
	_, err = view.WriteAt(noise(3, 512), testExtent)
	copy(want[testExtent:], noise(3, 512))
	require.NoError(t, errors.Join(err, s.write(0, noise(2, 4096)), s.seal(s.seq, 2), s.journal.Apply()))
	_, err = view.ReadAt(got, 0)
	require.NoError(t, err)
	assert.Equal(t, want, got)
	assert.Equal(t, s.source, s.content())
}

// The first release's journal, with a sealed point that is not applied: a compressed write and a discard.
const (
	storedState   = "holdfast recovery 1\n{\"since\":5,\"history\":5,\"point\":2,\"maker\":7,\"segment\":262144,\"from\":0,\"to\":84,\"sum\":2603840697}\nf3bc6d9a\n"
	storedRecords = "\x9e\x90\xf8\x3d\x1b\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00" +
		"\x02\x28\xb5\x2f\xfd\x64\x00\x0f\x65\x00\x00\x20\x74\x65\x78\x74\x01\x54\x04\x02\x2f\xf9\x3f\xcd\x4b\xa7\xac\x79" +
		"\x5a\x35\x11\x01\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x03"
)

func TestStoredJournalOpens(t *testing.T) {
	s := firstPoint(t)
	want := s.content()
	s.powerOff()
	store := func(file, content string, size int) {
		require.NoError(t, os.WriteFile(filepath.Join(s.place.Folder, file), append([]byte(content), make([]byte, size-len(content))...), 0o600))
	}
	store(stateFile, storedState, intentlog.HeadBytes)
	store(segmentPrefix+"0", storedRecords, 256<<10)
	require.NoError(t, s.open(Options{}))
	assert.Equal(t, Point{History: 5, Number: 2, Maker: 7}, s.journal.Point())
	copy(want, bytes.Repeat([]byte("text"), 1024))
	clear(want[512:1024])
	assert.Equal(t, want, s.content())

	s.powerOff()
	store(stateFile, "holdfast recovery 2\n", intentlog.HeadBytes)
	require.ErrorIs(t, s.open(Options{}), intentlog.ErrNewer)
}

func FuzzJournal(f *testing.F) {
	f.Add([]byte(storedState))
	f.Add([]byte(storedRecords))
	f.Add([]byte(storedRecords)[recordHead:])
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeState(b); err == nil && s != (state{}) {
			require.Positive(t, s.Segment)
		}
		if data, err := new(decoder).decode(b, 4096); err == nil {
			require.Len(t, data, 4096)
		}
		end, _, err := scan(bytes.NewReader(b), 0, int64(len(b)), math.MaxUint64, func(*Entry) error { return nil })
		require.True(t, errors.Is(err, ErrDamaged) || err == nil && end == int64(len(b)), "%v", err)
	})
}
