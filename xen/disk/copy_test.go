package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

const (
	testExtents = 5
	testSectors = 16 // of an extent: two blocks
	testSize    = testExtents*testSectors*Sector - 3*Sector
)

func testHead() intentlog.Head {
	return intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: testSize, Extents: testExtents, ExtentSectors: testSectors}
}

// machine is a copy that loses power, beside what it must hold.
type machine struct {
	head   intentlog.Head
	t      require.TestingT
	shelf  *devicetest.Shelf
	place  Place
	copy   *Copy
	now    []uint64     // the last value written to each sector
	may    [][]uint64   // what each sector may hold after a loss of power
	marked model.Bitmap // extents in the write intent
	next   uint64

	faults sync.Mutex // copies use their devices beside the test
	works  int        // so many operations of devices succeed, and no more; below 0: all do
	failed bool       // one did not since the copy was opened
}

// fails is asked with each operation.
func (m *machine) fails(string, bool) error {
	m.faults.Lock()
	defer m.faults.Unlock()
	if m.works == 0 {
		m.failed = true
		return unix.EIO
	}
	m.works--
	return nil
}

func (m *machine) let(works int) {
	m.faults.Lock()
	defer m.faults.Unlock()
	m.works = works
}

// interrupt opens the copy while its devices fail after some operations, and takes the power away then.
func (m *machine) interrupt(works int) {
	m.let(works)
	c, err := Open(m.place, m.head)
	m.let(-1)
	m.shelf.PowerOff()
	if err == nil {
		_ = c.Abandon()
	}
}

func (m *machine) open() {
	c, err := Open(m.place, m.head)
	require.NoError(m.t, err)
	m.copy, m.failed = c, false
	found := c.IntentLog().State().Marked
	for x, ok := m.marked.Next(0); ok; x, ok = m.marked.Next(x + 1) {
		require.True(m.t, found.Has(x), "extent %d may differ from the other copy, and nobody knows it", x)
	}
	copy(m.marked, found)
}

// close closes the copy, with everything in it. One whose devices have failed says that it may not be complete.
func (m *machine) close() {
	err := m.copy.Close()
	require.True(m.t, err == nil || m.failed, err)
	for i := range m.may {
		m.may[i] = []uint64{m.now[i]}
	}
}

func (m *machine) intend(first, last uint32) {
	done := make(chan error, 1)
	m.copy.IntentLog().Intend(first, last, func(err error) { done <- err })
	require.NoError(m.t, <-done)
	for x := first; x <= last; x++ {
		m.marked.Set(x)
	}
}

func (m *machine) write(sector, n int, durable bool) {
	m.intend(uint32(sector/testSectors), uint32((sector+n-1)/testSectors))
	b := make([]byte, n*Sector)
	for i := range n {
		m.next++
		binary.LittleEndian.PutUint64(b[i*Sector:], m.next)
		m.now[sector+i] = m.next
		m.may[sector+i] = append(m.may[sector+i], m.next)
		if durable {
			m.may[sector+i] = []uint64{m.next}
		}
	}
	require.NoError(m.t, m.copy.WriteSummed(uint64(sector), sums.Summed(int64(sector)*Sector, b), durable))
}

// copyExtent replaces an extent by that of the other copy, which is the one that knows that they differed.
func (m *machine) copyExtent(x uint32) {
	first := int(x) * testSectors
	b := make([]byte, min(testSectors, len(m.now)-first)*Sector)
	for i := range len(b) / Sector {
		m.next++
		binary.LittleEndian.PutUint64(b[i*Sector:], m.next)
		m.now[first+i], m.may[first+i] = m.next, []uint64{m.next}
	}
	require.NoError(m.t, m.copy.WriteExtent(x, b, false))
}

func (m *machine) flush() {
	require.NoError(m.t, m.copy.Flush())
	for i := range m.may {
		m.may[i] = []uint64{m.now[i]}
	}
}

// check reads everything. After a loss of power each sector has one of the values that it may have.
func (m *machine) check() {
	b := make([]byte, m.head.Size)
	require.NoError(m.t, m.copy.Read(0, b))
	for i := range m.now {
		v := binary.LittleEndian.Uint64(b[i*Sector:])
		require.Contains(m.t, m.may[i], v, "sector %d", i)
		m.now[i] = v
	}
}

// grow makes the disk larger while the copy is closed. What is on its device behind the end belongs to somebody else
// until then.
func (m *machine) grow(sectors int, prepared bool) {
	larger := m.head
	larger.Size += int64(sectors) * Sector
	larger.Extents = uint32((larger.Size + testSectors*Sector - 1) / (testSectors * Sector))
	place := m.place
	place.Disks = []Disk{m.place.Disks[0]}
	place.Disks[0].Size = larger.Size
	if prepared {
		require.NoError(m.t, Prepare(place, larger))
	}
	m.head, m.place = larger, place
	for range sectors {
		m.now, m.may = append(m.now, 0), append(m.may, []uint64{0})
	}
	m.marked = append(m.marked, make(model.Bitmap, len(model.NewBitmap(int(larger.Extents)))-len(m.marked))...)
}

func newMachine(t require.TestingT, folder string, seed uint64) *machine {
	m := &machine{t: t, head: testHead(), shelf: devicetest.New(seed), marked: model.NewBitmap(testExtents), works: -1}
	m.shelf.Fault = m.fails
	m.place = Place{Folder: filepath.Join(folder, "copy"), CounterFile: filepath.Join(folder, "promises"), Devices: m.shelf,
		Disks: []Disk{{File: "data", Size: testSize}}}
	m.now, m.may = make([]uint64, testSize/Sector), make([][]uint64, testSize/Sector)
	for i := range m.may {
		m.may[i] = []uint64{0}
	}
	m.open()
	return m
}

// TestCopyKeepsItsWord: whatever is written, flushed, forgotten and lost, a copy has what it called durable. It knows which extents may differ, and
// never takes its own data for wrong.
func TestCopyKeepsItsWord(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		folder, err := os.MkdirTemp("", "copy")
		require.NoError(t, err)
		defer os.RemoveAll(folder)
		m := newMachine(t, folder, rapid.Uint64().Draw(t, "seed"))
		if rapid.Bool().Draw(t, "the guest brought it") {
			path := filepath.Join(folder, "device")
			require.NoError(t, os.WriteFile(path, append(make([]byte, testSize), bytes.Repeat([]byte("other"), 1<<18)...), 0o600))
			require.NoError(t, m.copy.Close())
			m.place.Disks[0].Path = path
			m.open()
		}
		m.useRecent()
		defer func() { _ = m.copy.Abandon() }()
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				sector := rapid.IntRange(0, len(m.now)-1).Draw(t, "sector")
				m.write(sector, rapid.IntRange(1, min(40, len(m.now)-sector)).Draw(t, "sectors"), rapid.Bool().Draw(t, "durable"))
			},
			"read": func(t *rapid.T) {
				sector := rapid.IntRange(0, len(m.now)-1).Draw(t, "sector")
				b := make([]byte, Sector*rapid.IntRange(1, len(m.now)-sector).Draw(t, "sectors"))
				require.NoError(t, m.copy.Read(uint64(sector), b))
				for i := range len(b) / Sector {
					require.Equal(t, m.now[sector+i], binary.LittleEndian.Uint64(b[i*Sector:]))
				}
			},
			"copy":   func(t *rapid.T) { m.copyExtent(uint32(rapid.IntRange(0, int(m.head.Extents)-1).Draw(t, "extent"))) },
			"secure": func(*rapid.T) { _ = m.copy.SecureChecksums() }, // it fails after a failed flush
			"flush":  func(*rapid.T) { m.flush() },
			"fail": func(t *rapid.T) { // for a while
				m.let(rapid.IntRange(0, 3).Draw(t, "operations that succeed"))
				m.try()
				m.let(-1)
				m.try() // it is told what could not be forgotten
				m.intend(0, 0)
			},
			"forget": func(t *rapid.T) {
				m.flush()
				set := model.NewBitmap(int(m.head.Extents))
				set.Set(uint32(rapid.IntRange(0, int(m.head.Extents)-1).Draw(t, "extent")))
				m.copy.Forget(set)
				m.marked.Subtract(set)
			},
			"crash": func(*rapid.T) {
				_ = m.copy.Abandon()
				m.open()
				m.check()
			},
			"lose power": func(*rapid.T) {
				m.place.Boot += "+"
				m.shelf.PowerOff()
				_ = m.copy.Abandon()
				m.open()
				m.check()
				require.False(t, m.copy.Lost())
			},
			"grow": func(t *rapid.T) {
				if len(m.now) > 1000 {
					t.Skip()
				}
				sectors, prepared := rapid.IntRange(1, 100).Draw(t, "sectors"), rapid.Bool().Draw(t, "prepared")
				if prepared && rapid.Bool().Draw(t, "while it is in use") {
					m.grow(sectors, true)
					m.shelf.PowerOff()
					_ = m.copy.Abandon()
				} else {
					m.close()
					m.grow(sectors, prepared)
				}
				m.place.Boot += "+"
				m.interrupt(rapid.IntRange(0, 60).Draw(t, "operations that succeed"))
				m.open()
				m.check()
				require.False(t, m.copy.Lost())
			},
			"close": func(*rapid.T) {
				m.close()
				m.open()
				m.check()
			},
		})
	})
}

func TestWrongDataAreFound(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 32, true)
	require.NoError(t, m.copy.Close())
	data := filepath.Join(m.place.Folder, "data")
	f, err := os.OpenFile(data, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{1}, 5000)
	require.NoError(t, errors.Join(err, f.Close()))

	m.open()
	b := make([]byte, 8*Sector)
	require.NoError(t, m.copy.Read(0, b), "another block")
	require.ErrorIs(t, m.copy.Read(9, b[:Sector]), ErrWrong)
	require.NoError(t, m.copy.Write(9, b[:Sector], false))
	require.ErrorIs(t, m.copy.Read(9, b[:2*Sector]), ErrWrong, "the rest of the block does not count as right")
	require.NoError(t, m.copy.Write(8, b, false))
	require.NoError(t, m.copy.Read(9, b[:Sector]), "it was mended")
	require.NoError(t, m.copy.Close())
}

// damage changes a byte of the data while the copy is closed.
func (m *machine) damage(at int64) {
	require.NoError(m.t, m.copy.Close())
	f, err := os.OpenFile(filepath.Join(m.place.Folder, "data"), os.O_RDWR, 0)
	require.NoError(m.t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, at)
	require.NoError(m.t, err)
	b[0]++
	_, err = f.WriteAt(b, at)
	require.NoError(m.t, errors.Join(err, f.Close()))
	m.open()
}

// TestWrongDataStayWrong: a loss of power makes the sums of extents void that may have been written to. What was found wrong there is not right then.
func TestWrongDataStayWrong(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 32, true)
	m.damage(5000)
	b := make([]byte, 8*Sector)
	for range 2 {
		require.ErrorIs(t, m.copy.Read(8, b), ErrWrong)
		m.shelf.PowerOff()
		_ = m.copy.Abandon()
		m.open()
	}
	require.Equal(t, []int64{1}, m.copy.Wrong())
	require.NoError(t, m.copy.Write(8, b, false))
	m.shelf.PowerOff()
	_ = m.copy.Abandon()
	m.open()
	require.NoError(t, m.copy.Read(8, b), "it was written anew")
	require.Empty(t, m.copy.Wrong())
	require.NoError(t, m.copy.Close())
}

// forget has all extents leave the write intent, while only some operations of devices succeed.
func (m *machine) forget(works int) {
	all := model.NewBitmap(testExtents)
	all.Fill(testExtents)
	m.let(works)
	m.copy.Forget(all)
	m.try()
	m.let(-1)
	m.try() // it is told what could not be forgotten
	m.marked.Reset()
}

// try has an extent recorded, whatever comes of it.
func (m *machine) try() {
	outcome := make(chan error, 1)
	m.copy.IntentLog().Intend(0, 0, func(err error) { outcome <- err })
	<-outcome
}

// TestSumsThatFailedOnce: the kernel tells once that it could not make them durable. They may never be, whatever it says when the copy is closed.
func TestSumsThatFailedOnce(t *testing.T) {
	for seed := range uint64(8) { // what is lost of a disk's writes differs
		m := newMachine(t, t.TempDir(), seed)
		m.write(0, 32, true)
		m.forget(-1)
		m.write(0, 32, true)
		m.forget(1)
		_ = m.copy.Close()
		m.shelf.PowerOff()
		m.open()
		m.check()
		require.NoError(t, m.copy.Close())
	}
}

// TestFlushThatFailedOnce: a write that had to be durable fails because others are lost. So the next flush fails too, and the guest knows of those. What they
// were to replace is right when the copy is opened next.
func TestFlushThatFailedOnce(t *testing.T) {
	for seed := range uint64(8) {
		m := newMachine(t, t.TempDir(), seed)
		m.write(0, 8, true)
		m.write(0, 8, false)
		m.let(2) // the read for a sample, and the write
		require.Error(t, m.copy.Write(16, make([]byte, 8*Sector), true))
		m.let(-1)
		require.Error(t, m.copy.Flush())
		require.NoError(t, m.copy.Flush())
		require.NoError(t, m.copy.Close())
		m.shelf.PowerOff()
		m.open()
		m.check()
		require.NoError(t, m.copy.Close())
	}
}

// TestHolesAreCopied: a block that is wrong where an extent is copied from is so on the other copy too, unless that has what belongs there.
func TestHolesAreCopied(t *testing.T) {
	for _, has := range []bool{false, true} {
		from, to := newMachine(t, t.TempDir(), 1), newMachine(t, t.TempDir(), 1)
		from.write(0, 32, true)
		if has {
			to.write(0, 32, true)
		}
		from.damage(5000)
		extent, err := from.copy.ReadExtent(0)
		require.NoError(t, err)
		require.NoError(t, to.copy.WriteExtent(0, extent, false))
		b, want := make([]byte, 16*Sector), make([]byte, 16*Sector)
		require.NoError(t, from.copy.Read(0, want[:8*Sector]))
		require.NoError(t, to.copy.Read(0, b[:8*Sector]))
		require.Equal(t, want[:8*Sector], b[:8*Sector])
		require.ErrorIs(t, from.copy.Read(8, b[:Sector]), ErrNowhere)
		if has {
			require.NoError(t, to.copy.Read(8, b[:8*Sector]))
			require.EqualValues(t, 9, b[0])
			require.NoError(t, errors.Join(from.copy.Close(), to.copy.Close()))
			continue
		}
		for _, m := range []*machine{from, to} {
			require.ErrorIs(t, m.copy.Read(8, b[:Sector]), ErrNowhere)
			fresh := bytes.Repeat([]byte("new!"), Sector)[:3*Sector]
			require.NoError(t, m.copy.Write(9, fresh, false), "a part of it")
			m.shelf.PowerOff()
			_ = m.copy.Abandon()
			m.open()
			require.NoError(t, m.copy.Read(9, b[:3*Sector]))
			require.Equal(t, fresh, b[:3*Sector])
			require.ErrorIs(t, m.copy.Read(9, b[:4*Sector]), ErrNowhere)
			require.NoError(t, m.copy.Write(8, fresh[:Sector], false))
			require.NoError(t, m.copy.Write(12, b[:4*Sector], false))
			require.NoError(t, m.copy.Read(0, b), "all of it was written")
			require.Empty(t, m.copy.Wrong())
			require.NoError(t, m.copy.Close())
		}
	}
}

// FuzzShared: whatever comes behind the data of an extent, only blocks of that extent become holes.
func FuzzShared(f *testing.F) {
	f.Add([]byte(`{"3":{"sum":7,"shared":true,"written":2}}`))
	f.Add([]byte(`{"9":{"sum":7}}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, text []byte) {
		found, err := shared(text, span{2, 5})
		for block, one := range found {
			require.NoError(t, err)
			require.True(t, 2 <= block && block <= 5 && one.Sum != 0)
		}
	})
}

// TestOtherCopiesAreRefused: nothing is written to what is not the copy that is asked for.
func TestOtherCopiesAreRefused(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 1, true)
	head := testHead()
	_, err := Open(m.place, head)
	require.ErrorContains(t, err, "something else uses it")
	require.NoError(t, m.copy.Close())
	before, err := os.ReadFile(filepath.Join(m.place.Folder, intentLogFile))
	require.NoError(t, err)

	other := head
	other.Name = "web"
	_, err = Open(m.place, other)
	require.ErrorIs(t, err, ErrOther)
	other = head
	other.Size -= Sector
	_, err = Open(m.place, other)
	require.ErrorIs(t, err, ErrOther)
	after, err := os.ReadFile(filepath.Join(m.place.Folder, intentLogFile))
	require.NoError(t, err)
	require.Equal(t, before, after)

	later := head
	later.Made = 9
	c, err := Open(m.place, later)
	require.NoError(t, err, "the one before it is void")
	require.Equal(t, testExtents, c.IntentLog().State().Marked.Len())
	require.False(t, c.Lost())
	require.NoError(t, c.Close())
	_, err = Open(m.place, head)
	require.ErrorIs(t, err, ErrLater)

	newer := append([]byte("holdfast copy 2\n"), before[16:]...)
	require.NoError(t, os.WriteFile(filepath.Join(m.place.Folder, intentLogFile), newer, 0o600))
	_, err = Open(m.place, later)
	require.ErrorIs(t, err, intentlog.ErrNewer)
}

// TestVoidCopyStaysVoid: nothing that was known of a copy counts for the one that took its place, also when that is opened again.
func TestVoidCopyStaysVoid(t *testing.T) {
	for _, openings := range []int{0, 1, 2} { // the new log begins in either area of the old one
		m := newMachine(t, t.TempDir(), 1)
		all := model.NewBitmap(testExtents)
		all.Fill(testExtents)
		m.copy.Forget(all)
		require.NoError(t, m.copy.IntentLog().Begin(), "behind that")
		m.marked.Reset()
		for range openings {
			require.NoError(t, m.copy.Close())
			m.open()
		}
		require.Zero(t, m.copy.IntentLog().State().Marked.Len())
		require.NoError(t, m.copy.Close())

		later := testHead()
		later.Made = 9
		for range 3 {
			c, err := Open(m.place, later)
			require.NoError(t, err)
			require.Equal(t, testExtents, c.IntentLog().State().Marked.Len(), "%d openings before", openings)
			require.NoError(t, c.Abandon())
		}
	}
}

// TestGrownCopyIsNotBlanked: making room may take long. If the copy grows by another order meanwhile, what the guest wrote there stays.
func TestGrownCopyIsNotBlanked(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	path := filepath.Join(t.TempDir(), "device")
	require.NoError(t, os.WriteFile(path, make([]byte, 4*testSize), 0o600))
	require.NoError(t, m.copy.Close())
	m.place.Disks[0].Path = path
	m.open()
	found := m.head
	guard := m.place.whileIs(found)
	require.NoError(t, guard(func() error { return nil }))

	require.NoError(t, m.copy.Close())
	m.grow(100, true)
	m.open()
	m.write(testSize/Sector+50, 1, true)
	require.ErrorContains(t, m.place.blank(found.Sizes(), guard), "bytes by now")
	m.check()
	require.NoError(t, m.copy.Close())
}

// TestLostCopyIsFound: a copy whose files are gone, or old ones, is not a new one.
func TestLostCopyIsFound(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 1, true)
	require.NoError(t, m.copy.Remember())
	require.NoError(t, m.copy.Close())
	require.NoError(t, os.RemoveAll(m.place.Folder))
	for range 2 {
		c, err := Open(m.place, testHead())
		require.NoError(t, err)
		require.True(t, c.Lost())
		require.Equal(t, testExtents, c.IntentLog().State().Marked.Len())
		require.NoError(t, c.Close())
	}
	c, err := Open(m.place, testHead())
	require.NoError(t, err)
	c.Trust()
	require.NoError(t, c.Abandon())
	m.shelf.PowerOff()
	c, err = Open(m.place, testHead())
	require.NoError(t, err)
	require.False(t, c.Lost(), "a person has said so once")
	require.NoError(t, c.Close())
}

// TestReleaseIsFinished: a host may lose its power at any moment while it leaves the disks of a VM. They are never taken for those of a later one.
func TestReleaseIsFinished(t *testing.T) {
	for removed := range len(besideDisks) + 1 {
		m := newMachine(t, t.TempDir(), 1)
		m.write(0, 1, true)
		require.NoError(t, m.copy.Close())
		data, err := os.ReadFile(filepath.Join(m.place.Folder, "data"))
		require.NoError(t, err)
		require.NoError(t, os.Remove(m.place.CounterFile))
		for _, name := range besideDisks[:removed] {
			require.NoError(t, os.RemoveAll(filepath.Join(m.place.Folder, name)))
		}

		require.NoError(t, Release(m.place, 0), "the next life does it again")
		later := testHead()
		later.VM, later.Made = 2, 1
		c, err := Open(m.place, later)
		require.NoError(t, err, "%d files were removed", removed)
		require.NoError(t, c.Close())
		left, err := os.ReadFile(filepath.Join(m.place.Folder+".released", "data"))
		require.NoError(t, err, "%d files were removed", removed)
		require.Equal(t, data, left)
	}
}

// countedDisk counts what is written to a guest's disk.
type countedDisk struct {
	device.Opener
	writes atomic.Int64
}

type countedDevice struct {
	device.Device
	writes *atomic.Int64
}

func (c *countedDisk) Open(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Open(path, size)
	if err != nil || strings.HasSuffix(path, intentLogFile) {
		return d, err
	}
	return countedDevice{d, &c.writes}, nil
}

func (c countedDevice) WriteAt(b []byte, at int64) (int, error) {
	c.writes.Add(1)
	return c.Device.WriteAt(b, at)
}

// TestOpenLeavesTheDiskAlone: a guest that is taken in while it runs still writes to its disk when the copy is opened. So nothing may be written back
// there. Only a disk that has failed is tried.
func TestOpenLeavesTheDiskAlone(t *testing.T) {
	path, devices := filepath.Join(t.TempDir(), "guest"), &countedDisk{Opener: device.System}
	require.NoError(t, os.WriteFile(path, make([]byte, testSize), 0o600))
	place := Place{Folder: filepath.Join(t.TempDir(), "copy"), Disks: []Disk{{Path: path, Size: testSize}}, Devices: devices}
	for writes, failed := range []bool{false, true} {
		place.Failed = failed
		c, err := Open(place, testHead())
		require.NoError(t, err)
		require.EqualValues(t, writes, devices.writes.Load())
		require.NoError(t, c.Close())
	}
}
