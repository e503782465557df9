package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc64"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const (
	thinExtent  = 1 << 20
	thinExtents = 1024
	thinSize    = thinExtents * thinExtent
)

// thinCopy is a copy that a resync has filled with zeros. It counts the bytes that are read and written, apart from its log.
type thinCopy struct {
	*Copy
	device.Opener
	t     *testing.T
	place Place
	image string
	bytes atomic.Int64
	calls atomic.Int64 // on the same files, of any kind
}

type countedFile struct {
	device.Device
	bytes, calls *atomic.Int64
}

func (f countedFile) ReadAt(b []byte, at int64) (int, error) {
	f.bytes.Add(int64(len(b)))
	f.calls.Add(1)
	return f.Device.ReadAt(b, at)
}

func (f countedFile) WriteAt(b []byte, at int64) (int, error) {
	f.bytes.Add(int64(len(b)))
	f.calls.Add(1)
	return f.Device.WriteAt(b, at)
}

func (f countedFile) NextData(at int64) int64 {
	f.calls.Add(1)
	return device.NextData(f.Device, at)
}

func (f countedFile) Zero(at, size int64) error {
	f.calls.Add(1)
	return device.Zero(f.Device, at, size)
}

func (f countedFile) Sync() error {
	f.calls.Add(1)
	return f.Device.Sync()
}

func (f countedFile) Evict(at, size int64) {
	f.calls.Add(1)
	device.Evict(f.Device, at, size)
}

func (c *thinCopy) Open(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Open(path, size)
	if err != nil || filepath.Base(path) == intentLogFile {
		return d, err
	}
	return countedFile{d, &c.bytes, &c.calls}, nil
}

func (c *thinCopy) Create(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Create(path, size)
	if err != nil || filepath.Base(path) == intentLogFile {
		return d, err
	}
	return countedFile{d, &c.bytes, &c.calls}, nil
}

func thinHead() intentlog.Head {
	return intentlog.Head{Name: "db", VM: 1, Size: thinSize, Extents: thinExtents, ExtentSectors: thinExtent / Sector}
}

func newThinCopy(t *testing.T) *thinCopy {
	folder := t.TempDir()
	c := &thinCopy{t: t, Opener: device.System, image: filepath.Join(folder, "image")}
	require.NoError(t, errors.Join(os.WriteFile(c.image, nil, 0o600), os.Truncate(c.image, thinSize)))
	c.place = Place{
		Folder: filepath.Join(folder, "db"), CounterFile: filepath.Join(folder, "promises"), Recent: filepath.Join(folder, "db.checksums"),
		Devices: c, Disks: []Disk{{Path: c.image, Size: thinSize}}, Parts: []layout.Part{{Size: thinSize, Room: thinSize}},
	}
	c.reopen()
	t.Cleanup(func() { _ = c.Abandon() })
	for x := range uint32(thinExtents) {
		require.NoError(t, c.ZeroExtent(x, false))
	}
	c.Forget(c.Marked())
	c.intentLog.Settle()
	return c
}

func (c *thinCopy) reopen() {
	var err error
	c.Copy, err = Open(c.place, thinHead())
	require.NoError(c.t, err)
}

// plant writes past the copy to the beginning of an extent.
func (c *thinCopy) plant(x int64) {
	f, err := os.OpenFile(c.image, os.O_WRONLY, 0)
	require.NoError(c.t, err)
	_, err = f.WriteAt([]byte("stray"), x*thinExtent)
	require.NoError(c.t, errors.Join(err, f.Close()))
}

func (c *thinCopy) readExtent(x uint64) error {
	return c.Read(x*thinExtent/Sector, make([]byte, thinExtent))
}

func (c *thinCopy) writeBlock(x uint32) {
	c.intentLog.Intend(x, x, nil)
	require.NoError(c.t, c.Write(uint64(x)*thinExtent/Sector, bytes.Repeat([]byte{7}, sums.Block), true))
	c.intentLog.Settle()
}

func TestHolesAreCopiedAndScrubbedWithoutIO(t *testing.T) {
	c, zeros := newThinCopy(t), crc64.Checksum(make([]byte, thinExtent), sumTable)
	require.NoError(t, c.clearSums(0, thinSize/sums.Block/2)) // as on the source of the resync
	for x := range uint32(thinExtents) {
		unsummed := x < thinExtents/2
		found, err := c.VerifyExtent(x)
		require.NoError(t, err)
		require.Equal(t, Verification{Sum: zeros, Sure: !unsummed, Unconfirmed: unsummed}, found)
		if unsummed {
			require.NoError(t, c.ConfirmExtent(x, zeros))
		}
	}
	require.False(t, c.Verified().IsZero())
	require.NoError(t, c.ZeroExtent(5, false))
	c.intentLog.Settle()
	require.True(t, c.Marked().Has(5), "a recovery copy may need it")
	require.EqualValues(t, thinSize, c.SparseBytes(0, thinSize))
	require.NoError(t, c.Close())
	require.Less(t, c.bytes.Load(), int64(32<<10), "the checksums alone have 1 MiB")

	c.plant(3)
	c.reopen()
	require.ErrorIs(t, c.readExtent(3), ErrWrong)
}

func TestDataInAHoleIsNoticed(t *testing.T) {
	for name, restart := range map[string]func(*thinCopy){
		"open":   func(*thinCopy) {},
		"closed": func(c *thinCopy) { require.NoError(c.t, c.Close()); c.reopen() },
		"killed": func(c *thinCopy) { require.NoError(c.t, c.Abandon()); c.reopen() },
		"rebooted": func(c *thinCopy) {
			require.NoError(c.t, c.Abandon())
			c.place.Boot = "next"
			c.reopen()
		},
		"scrubbed while closed": func(c *thinCopy) {
			require.NoError(c.t, c.Abandon())
			c.place.Boot = "next"
			b, err := TakeBaseline(c.place, thinHead(), c.image+".baseline", 1, true)
			require.NoError(c.t, errors.Join(err, b.Check(c.t.Context(), c.place)))
			require.NoError(c.t, b.Scrub(c.place, func(visited *Copy) error { return visited.ScrubExtent(8, true) }))
			require.NoError(c.t, b.SaveScrub(c.place))
			c.reopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newThinCopy(t)
			c.writeBlock(8)
			restart(c)
			require.NoError(t, c.readExtent(8))
			for _, x := range []int64{9, 500} { // beside the data, and far from it
				c.plant(x)
				require.Zero(t, c.SparseBytes(x*thinExtent, thinExtent))
				_, err := c.VerifyExtent(uint32(x))
				require.ErrorIs(t, err, ErrWrong)
			}
		})
	}
}

func TestDataInAHoleOfAClosedCopyIsNoticed(t *testing.T) {
	c := newThinCopy(t)
	require.NoError(t, c.Close())
	c.plant(500)
	closed, err := OpenClosed(c.place)
	require.NoError(t, err)
	defer closed.Close()
	_, err = closed.ReadAt(make([]byte, sums.Block), 500*thinExtent)
	require.ErrorIs(t, err, ErrWrong)

	b, err := TakeBaseline(c.place, thinHead(), c.image+".baseline", 1, false)
	require.NoError(t, errors.Join(err, b.Check(t.Context(), c.place)))
	require.True(t, b.Changed())
}

func TestDataInAHoleIsNoticedWithADamagedMap(t *testing.T) {
	const inHeader, inBits = 100, Sector + 100
	for _, test := range []struct {
		rotAt   int64
		planted bool
	}{{inHeader, false}, {inHeader, true}, {inBits, false}, {inBits, true}} {
		c := newThinCopy(t)
		require.NoError(t, c.Close())
		if test.planted {
			c.plant(500)
		}
		file, err := os.OpenFile(filepath.Join(c.place.Folder, blankFile), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = file.WriteAt([]byte("rot"), test.rotAt)
		require.NoError(t, errors.Join(err, file.Close()))

		b, err := TakeBaseline(c.place, thinHead(), c.image+".baseline", 1, false)
		require.NoError(t, errors.Join(err, b.Check(t.Context(), c.place)))
		require.Equal(t, test.planted, b.Changed(), "%+v", test)
	}
}

func TestDataThatBecomesAHoleIsNoticed(t *testing.T) {
	c := newThinCopy(t)
	c.writeBlock(500)
	require.NoError(t, c.Close())
	require.NoError(t, errors.Join(os.Truncate(c.image, 0), os.Truncate(c.image, thinSize)))
	c.reopen()
	require.EqualValues(t, 500*thinExtent, c.SparseBytes(0, thinSize))
	require.False(t, c.SparseExtent(500))
	require.NoError(t, c.ConfirmExtent(499, c.sumOfZeros(499)))
	require.ErrorIs(t, c.ConfirmExtent(500, c.sumOfZeros(500)), ErrWrong)
	_, err := c.VerifyExtent(500)
	require.ErrorIs(t, err, ErrWrong)
}

// An earlier release leaves the map as it is, also where it accepts data without checksums.
func TestMapIsVoidAfterAnEarlierRelease(t *testing.T) {
	c := newThinCopy(t)
	require.NoError(t, c.Close())
	file, err := device.System.Open(filepath.Join(c.place.Folder, intentLogFile), 0)
	require.NoError(t, err)
	log, err := intentlog.Open(file)
	require.NoError(t, err)
	log.NewOpening()
	require.NoError(t, errors.Join(log.Rest(log.State().Marked), log.Close()))
	c.plant(500)
	for range 2 {
		c.reopen()
		require.NoError(t, c.readExtent(500))
		require.NoError(t, c.Close())
	}
}

func TestChangeFromDom0VoidsTheMap(t *testing.T) {
	c := newThinCopy(t)
	require.NoError(t, c.Close())
	c.plant(500)
	c.place.Beside = true
	c.reopen()
	c.Forget(c.Marked())
	c.intentLog.Settle()
	require.NoError(t, c.Abandon())
	c.place.Beside, c.place.Boot = false, "next"
	c.reopen()
	require.NoError(t, c.readExtent(500))
}

func TestOnlyZerosRepairAHole(t *testing.T) {
	data := make([]byte, sums.Block)
	require.True(t, BadBlock{Sum: blankSum}.Matches(data))
	copy(data, []byte{0xf1, 0x76, 0xec, 0x05, 0x01}) // the CRC's polynomial
	require.Equal(t, blankSum, sums.Of(data))
	require.False(t, BadBlock{Sum: blankSum}.Matches(data))
}

// storeAsReleased leaves the closed copy with a checksum and a digest for each block of zeros, and without a map.
func (c *thinCopy) storeAsReleased() {
	for name, sum := range map[string]sums.Sum{sumsFile: blankSum, digestsFile: digestOf(blankSum, make([]byte, sums.Block))} {
		table := bytes.Repeat(binary.LittleEndian.AppendUint32(nil, uint32(sum)), thinSize/sums.Block)
		require.NoError(c.t, os.WriteFile(filepath.Join(c.place.Folder, name), table, 0o600))
	}
	require.NoError(c.t, os.Remove(filepath.Join(c.place.Folder, blankFile)))
}

func TestScrubCompactsTheChecksumsOfAnEarlierRelease(t *testing.T) {
	for name, scrub := range map[string]func(*Copy, uint32) error{
		"alone":    func(c *Copy, x uint32) error { return c.ScrubExtent(x, true) },
		"compared": func(c *Copy, x uint32) error { _, err := c.VerifyExtent(x); return err },
	} {
		t.Run(name, func(t *testing.T) {
			c := newThinCopy(t)
			require.NoError(t, c.Close())
			c.storeAsReleased()
			c.reopen()
			c.writeBlock(301)
			bytesOfARound := func() int64 {
				require.NoError(t, c.Close())
				before := c.bytes.Load()
				c.reopen()
				for x := range uint32(thinExtents) {
					require.NoError(t, scrub(c.Copy, x))
				}
				require.EqualValues(t, 301*thinExtent, c.SparseBytes(0, thinSize))
				return c.bytes.Load() - before - thinExtent // that of the data
			}
			require.Greater(t, bytesOfARound(), int64(2<<20))
			require.Less(t, bytesOfARound(), int64(64<<10))

			require.NoError(t, c.Abandon())
			c.place.Boot = "next"
			c.plant(3)
			c.plant(302)
			c.reopen()
			require.ErrorIs(t, c.readExtent(3), ErrWrong)
			require.ErrorIs(t, c.readExtent(302), ErrWrong)
			require.NoError(t, c.readExtent(301))
		})
	}
}

// takeRingBudget makes it seem that the rings of other copies have some bytes.
func (c *thinCopy) takeRingBudget(bytes int64) {
	others := filepath.Join(filepath.Dir(c.place.Recent), "others.checksums")
	require.NoError(c.t, errors.Join(os.WriteFile(others, nil, 0o600), os.Truncate(others, bytes)))
}

func (c *thinCopy) fillSmallRing() {
	for range smallRecent {
		require.NoError(c.t, c.Write(3*thinExtent/Sector, bytes.Repeat([]byte{8}, sums.Block), false))
	}
}

func TestRingFollowsTheLoadAndSparesChecksums(t *testing.T) {
	for name, test := range map[string]struct {
		taken   float64 // of the budget
		quiet   bool
		entries int
	}{
		"busy":                {0.6, false, mostRecent},
		"busy without budget": {1, false, smallRecent},
		"quiet":               {0, true, mostRecent},
		"quiet, and scarce":   {0.6, true, smallRecent},
	} {
		t.Run(name, func(t *testing.T) {
			c := newThinCopy(t)
			require.NoError(t, c.Close())
			c.reopen()
			require.Equal(t, smallRecent, len(c.sums.recent.ring))
			c.takeRingBudget(int64(test.taken * float64(c.sums.Budget())))
			c.writeBlock(1)
			c.writeBlock(3)
			c.fillSmallRing()
			c.sums.recent.shrinkIfQuiet()
			if test.quiet {
				c.sums.recent.shrinkIfQuiet()
			}
			require.Equal(t, test.entries, len(c.sums.recent.ring))

			c.writeBlock(9)
			require.NoError(t, c.Abandon())
			for _, x := range []int64{1, 3, 9} {
				c.plant(x)
			}
			c.reopen()
			for _, x := range []uint64{1, 3, 9} {
				require.ErrorIs(t, c.readExtent(x), ErrWrong)
			}
		})
	}
}

func TestWarmRequestTakesOneCall(t *testing.T) {
	c, block := newThinCopy(t), bytes.Repeat([]byte{7}, sums.Block)
	const warmExtents, blocks = 16, 16 * thinExtent / sums.Block
	c.intentLog.Intend(0, warmExtents-1, nil)
	c.intentLog.Settle()
	callsFor := func(request func(sector uint64) error) int64 {
		before := c.calls.Load()
		for number := range uint64(blocks) {
			require.NoError(t, request(number*sums.Block/Sector))
		}
		return c.calls.Load() - before
	}
	write := func(sector uint64) error { return c.Write(sector, block, false) }
	read := func(sector uint64) error { return c.Read(sector, block) }
	readHole := func(sector uint64) error { return read(thinSize/2/Sector + sector) }

	callsFor(write)
	require.EqualValues(t, blocks, callsFor(write), "the tables wait until a large ring is half full")
	require.EqualValues(t, blocks, callsFor(read))
	require.EqualValues(t, blocks, callsFor(readHole))
}
