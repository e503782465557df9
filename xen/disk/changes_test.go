package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const (
	trackedPieces = 5
	trackedSize   = (trackedPieces-1)*PieceBytes + 3*sums.Block
)

// newTrackedMachine returns a machine with several pieces, a ring, and no extent in its write intent.
func newTrackedMachine(t require.TestingT, folder string, seed uint64, extent int64) *machine {
	extents := (trackedSize + extent - 1) / extent
	m := &machine{t: t, shelf: devicetest.New(seed), marked: model.NewBitmap(int(extents)), works: -1}
	m.head = intentlog.Head{Name: "db", VM: 1, Size: trackedSize, Extents: uint32(extents), ExtentSectors: uint32(extent / Sector)}
	m.shelf.Fault = m.fails
	m.place = Place{
		Folder: filepath.Join(folder, "copy"), CounterFile: filepath.Join(folder, "promises"), Devices: m.shelf,
		Disks: []Disk{{File: "data", Size: trackedSize}}, Parts: []layout.Part{{Size: trackedSize, Room: extents * extent}},
	}
	m.open()
	m.forgetAll()
	m.useRecent()
	return m
}

func (m *machine) forgetAll() {
	require.NoError(m.t, m.copy.Flush())
	m.copy.Forget(m.copy.Marked())
	m.copy.intentLog.Settle()
	m.marked.Reset()
}

// change writes new data to some sectors, or discards them.
func (m *machine) change(at, size int64, discard bool) {
	blocks, _, _ := m.copy.span(at, int(size))
	m.intend(m.copy.extentsOf(blocks))
	if discard {
		require.NoError(m.t, m.copy.Discard(uint64(at/Sector), uint32(size/Sector), false))
		return
	}
	require.NoError(m.t, m.copy.Write(uint64(at/Sector), m.newData(size), false))
}

func (m *machine) newData(size int64) []byte {
	m.next++
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, m.next), int(size/8))
}

func (m *machine) mark() Mark {
	mark, err := m.copy.BeginMark()
	require.NoError(m.t, err)
	return mark
}

func pieceAt(n int64) layout.Part {
	return layout.Part{At: n * PieceBytes, Size: min(PieceBytes, trackedSize-n*PieceBytes)}
}

// writtenPieces returns what the table alone reports, without the cross-check.
func writtenPieces(t require.TestingT, since *ChangesSince) (pieces []int64) {
	require.NotNil(t, since, "the mark is void")
	for n := range int64(trackedPieces) {
		if since.written(pieceAt(n)) {
			pieces = append(pieces, n)
		}
	}
	return pieces
}

// backedUp is the model of a backup.
type backedUp struct {
	mark    Mark
	data    [trackedPieces][]byte
	blind   model.Bitmap   // at the mark
	excused map[int64]bool // the pieces that may be reported
}

// TestChangesAreTracked: whatever is written and lost, each piece that differs from a backup is reported. Any other one is only if it was
// written to, or has lost its checksums.
func TestChangesAreTracked(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		folder, err := os.MkdirTemp("", "changes")
		require.NoError(t, err)
		defer os.RemoveAll(folder)
		extent := rapid.SampledFrom([]int64{64 << 10, 2 << 20}).Draw(t, "extent")
		m := newTrackedMachine(t, folder, rapid.Uint64().Draw(t, "seed"), extent)
		defer func() { m.shelf.PowerOff(); _ = m.copy.Abandon() }()
		var backups []backedUp
		content := func() (pieces [trackedPieces][]byte) { // only the ends of a piece are written to
			for n := range pieces {
				const end = 3 * sums.Block
				p, data := pieceAt(int64(n)), make([]byte, 2*end)
				_, first := m.copy.data.ReadAt(data[:end], p.At)
				_, last := m.copy.data.ReadAt(data[end:], p.At+p.Size-end)
				require.NoError(t, errors.Join(first, last))
				pieces[n] = data
			}
			return pieces
		}
		backUp := func(mark Mark) {
			backups = append(backups[max(0, len(backups)-2):], backedUp{mark, content(), m.copy.blind.Clone(), map[int64]bool{}})
		}
		excuse := func(in []backedUp, at, size int64) {
			for _, b := range in {
				for n := at / PieceBytes; n*PieceBytes < at+size; n++ {
					b.excused[n] = true
				}
			}
		}
		excuseExtents := func(in []backedUp, extents model.Bitmap) {
			for x, ok := extents.Next(0); ok; x, ok = extents.Next(x + 1) {
				excuse(in, int64(x)*extent, extent)
			}
		}
		interrupt := func(t *rapid.T, powerCut bool) {
			for i, b := range backups { // the first use of a blind extent looks like a write in the ring
				excuseExtents(backups[i:i+1], b.blind)
			}
			if powerCut {
				m.place.Boot += "+"
				m.shelf.PowerOff()
			}
			_ = m.copy.Abandon()
			if powerCut {
				_, state, err := m.place.ReadIntentLog()
				require.NoError(t, err)
				excuseExtents(backups, unreliableExtents(&state))
			}
		}
		reopen := func(t *rapid.T) {
			if !rapid.Bool().Draw(t, "backed up while closed") {
				m.open()
				return
			}
			var mark Mark
			require.NoError(t, VisitChanges(m.place, m.head, func(c *Copy) (err error) {
				mark, err = c.BeginMark()
				return err
			}))
			m.shelf.SyncAll() // as a baseline does
			m.open()
			backUp(mark)
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				border := rapid.Int64Range(0, trackedPieces-1).Draw(t, "piece") * PieceBytes
				at := max(0, border+rapid.Int64Range(-8, 8).Draw(t, "sector")*Sector)
				size := rapid.Int64Range(1, 16).Draw(t, "sectors") * Sector
				m.change(at, size, rapid.Bool().Draw(t, "discard"))
				excuse(backups, at, size)
			},
			"resync": func(t *rapid.T) {
				x := m.head.Extents - 1 // which is short
				sector, size := m.copy.extent(x)
				require.NoError(t, m.copy.WriteExtent(x, m.newData(int64(size)), false))
				excuse(backups, int64(sector)*Sector, int64(size))
			},
			"scrub": func(t *rapid.T) {
				require.NoError(t, m.copy.ScrubExtent(rapid.Uint32Range(0, m.head.Extents-1).Draw(t, "extent"), true))
			},
			"back up":    func(*rapid.T) { backUp(m.mark()) },
			"forget":     func(*rapid.T) { m.forgetAll() },
			"secure":     func(t *rapid.T) { require.NoError(t, m.copy.SecureChecksums()) },
			"empty ring": func(*rapid.T) { m.copy.sums.recent.empty() },
			"close": func(t *rapid.T) {
				m.close()
				reopen(t)
			},
			"crash": func(t *rapid.T) {
				interrupt(t, false)
				reopen(t)
			},
			"lose power": func(t *rapid.T) {
				interrupt(t, true)
				reopen(t)
			},
			"": func(t *rapid.T) {
				now := content()
				for _, b := range backups {
					reported := writtenPieces(t, m.copy.ChangesSince([]Mark{b.mark}))
					for n := range int64(trackedPieces) {
						if slices.Contains(reported, n) {
							require.True(t, b.excused[n], "piece %d is reported without a reason", n)
						} else {
							require.True(t, bytes.Equal(b.data[n], now[n]), "the change to piece %d is missed", n)
						}
					}
				}
			},
		})
	})
}

func TestWriteInProgressAtAMarkCounts(t *testing.T) {
	m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
	m.change(0, sums.Block, false)
	m.intend(2, 2)
	m.copy.sums.recent.beginChange(span{2 * pieceBlocks, 2 * pieceBlocks})
	mark := m.mark()
	require.NoError(t, m.copy.Abandon())
	m.open()
	defer m.close()
	require.Equal(t, []int64{2}, writtenPieces(t, m.copy.ChangesSince([]Mark{mark})))
}

func TestWhatVoidsAMark(t *testing.T) {
	remove := func(name string) func(*machine) {
		return func(m *machine) { require.NoError(m.t, os.Remove(filepath.Join(m.place.Folder, name))) }
	}
	for name, whileClosed := range map[string]func(*machine){
		"change from dom0": func(m *machine) { m.place.Beside = true },
		"stale copy":       func(m *machine) { m.place.Stale = true },
		"chosen copy":      func(m *machine) { m.place.Chosen = true },
		"forced start":     func(m *machine) { m.head.Made, m.place.InSync = 7, true },
		"lost table":       remove(changesFile),
		"lost periods":     remove(periodsFile),
		"lost log":         remove(intentLogFile),
		"damaged periods": func(m *machine) {
			require.NoError(m.t, os.WriteFile(filepath.Join(m.place.Folder, periodsFile), []byte("{"), 0o600))
		},
		"growth": func(m *machine) {
			m.head.Size += Sector
			m.place.Disks[0].Size, m.place.Parts[0].Size = m.head.Size, m.head.Size
		},
		"earlier release": func(m *machine) {
			file, err := m.shelf.Open(filepath.Join(m.place.Folder, intentLogFile), 0)
			require.NoError(m.t, err)
			log, err := intentlog.Open(file)
			require.NoError(m.t, err)
			log.NewOpening()
			require.NoError(m.t, errors.Join(log.Rest(m.marked), log.Close()))
		},
		"restore": func(m *machine) {
			stage, err := NewStage(m.place, "a")
			require.NoError(m.t, err)
			require.NoError(m.t, errors.Join(stage.Close(), BeginRestore(m.place, "a")))
			_, err = FinishRestore(t.Context(), m.place, nil)
			require.NoError(m.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
			void := m.mark()
			m.close()
			whileClosed(m)
			m.open()
			defer m.close()
			require.Nil(t, m.copy.ChangesSince([]Mark{void}))
			next := m.mark()
			require.Nil(t, m.copy.ChangesSince([]Mark{void}))
			require.Empty(t, writtenPieces(t, m.copy.ChangesSince([]Mark{void, next})))
		})
	}
}

func TestRolledBackCopyHonoursNoLaterMark(t *testing.T) {
	m, image := newTrackedMachine(t, t.TempDir(), 1, PieceBytes), filepath.Join(t.TempDir(), "image")
	earlier := m.mark()
	m.close()
	require.NoError(t, os.CopyFS(image, os.DirFS(m.place.Folder)))
	m.open()
	m.change(0, sums.Block, false)
	later := m.mark()
	m.close()

	m.place.Folder, m.place.CounterFile = image, ""
	m.marked.Reset()
	m.open()
	defer m.close()
	require.Equal(t, later.Period, m.mark().Period)
	require.Nil(t, m.copy.ChangesSince([]Mark{later}))
	require.Empty(t, writtenPieces(t, m.copy.ChangesSince([]Mark{earlier})))
}

func TestFailedTableFailsNoWrite(t *testing.T) {
	m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
	mark := m.mark()
	m.shelf.Fault = func(file string, _ bool) error {
		if file == changesFile {
			return os.ErrInvalid
		}
		return nil
	}
	m.change(0, sums.Block, false)
	require.Nil(t, m.copy.ChangesSince([]Mark{mark}))
	m.forgetAll()
	require.Zero(t, m.copy.Marked().Len())
	m.close()
	m.shelf.Fault = nil
	m.open()
	defer m.close()
	require.Nil(t, m.copy.ChangesSince([]Mark{mark}))
}

func TestFailedFlushCountsAsAChange(t *testing.T) {
	m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
	m.change(PieceBytes, sums.Block, false)
	marks := []Mark{m.mark()}
	m.let(0)
	require.Error(t, m.copy.Flush())
	m.let(-1)
	require.Nil(t, m.copy.ChangesSince(marks))
	m.close()
	m.open()
	defer m.close()
	require.Equal(t, []int64{1}, writtenPieces(t, m.copy.ChangesSince(marks)))
}

func TestRepairOfAClosedCopyCountsAsAChange(t *testing.T) {
	m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
	m.change(PieceBytes, sums.Block, false)
	intact := make([]byte, sums.Block)
	require.NoError(t, m.copy.Read(PieceBytes/Sector, intact))
	m.forgetAll()
	_, err := m.copy.data.WriteAt([]byte("rot"), PieceBytes)
	require.NoError(t, err)
	require.NoError(t, m.copy.ScrubExtent(1, false))
	marks := []Mark{m.mark()}
	m.close()

	b, err := TakeBaseline(m.place, m.head, filepath.Join(t.TempDir(), "baseline"), 1, true)
	require.NoError(t, err)
	require.NoError(t, b.Repair(t.Context(), m.place, func(c *Copy) error { return c.Repair(pieceBlocks, intact) }))
	closed, err := OpenClosed(m.place)
	require.NoError(t, err)
	defer closed.Close()
	require.Equal(t, []int64{1}, writtenPieces(t, closed.ChangesSince(marks)))
}

func TestScrubOfAClosedCopyKeepsMarks(t *testing.T) {
	m := newTrackedMachine(t, t.TempDir(), 1, PieceBytes)
	marks := []Mark{m.mark()}
	m.change(PieceBytes, sums.Block, false)
	m.place.Boot = "next"
	m.shelf.PowerOff()
	_ = m.copy.Abandon()

	b, err := TakeBaseline(m.place, m.head, filepath.Join(t.TempDir(), "baseline"), 1, true)
	require.NoError(t, err)
	require.NoError(t, b.Check(t.Context(), m.place))
	require.NoError(t, b.Scrub(m.place, func(c *Copy) error { _, err := c.ReadExtent(1); return err }))
	require.NoError(t, b.SaveScrub(m.place))
	m.open()
	defer m.close()
	require.False(t, m.copy.isBlind(1))
	require.Equal(t, []int64{1}, writtenPieces(t, m.copy.ChangesSince(marks)))
}

func TestTrackingCostsAWarmWriteNothing(t *testing.T) {
	c := newThinCopy(t)
	callsOfWrite := func() int64 {
		c.writeBlock(3)
		require.True(t, c.ChecksumsCached(3*thinExtent/Sector, 8))
		before := c.calls.Load()
		require.NoError(t, c.Write(3*thinExtent/Sector, make([]byte, sums.Block), false))
		return c.calls.Load() - before
	}
	untracked := callsOfWrite()
	require.NoFileExists(t, filepath.Join(c.place.Folder, changesFile))
	_, err := c.BeginMark()
	require.NoError(t, err)
	require.False(t, c.ChecksumsCached(3*thinExtent/Sector, 8))
	require.LessOrEqual(t, callsOfWrite(), untracked)
}
