package disk

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

var broughtData = bytes.Repeat([]byte("data"), testSize/4)

// broughtCopy returns a copy whose data has no checksums, and is not in the write intent.
func broughtCopy(t *testing.T) *machine {
	m := newMachine(t, t.TempDir(), 1)
	m.place.Parts = []layout.Part{{Size: testSize, Room: testExtents * testSectors * Sector}}
	m.copy.Forget(m.marked)
	m.marked.Reset()
	require.NoError(t, m.copy.IntentLog().Begin())
	require.NoError(t, m.copy.Close())
	require.NoError(t, os.WriteFile(filepath.Join(m.place.Folder, "data"), broughtData, 0o600))
	m.open()
	t.Cleanup(func() { _ = m.copy.Abandon() })
	return m
}

// baseline returns the checked baseline of the closed copy.
func (m *machine) baseline() *Baseline {
	b, err := TakeBaseline(m.place, m.head, m.place.CounterFile+".baseline", 1, true)
	require.NoError(m.t, err)
	require.NoError(m.t, b.Poll(context.Background(), m.place))
	return b
}

func (m *machine) crash() {
	m.shelf.PowerOff()
	_ = m.copy.Abandon()
}

// rot changes a block of a copy that is not open.
func (m *machine) rot(at int64) {
	f, err := os.OpenFile(filepath.Join(m.place.Folder, "data"), os.O_WRONLY, 0)
	require.NoError(m.t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("rot"), at)
	require.NoError(m.t, err)
}

func TestWhichReadsStoreChecksums(t *testing.T) {
	whileClosed := func(m *machine, sum uint64) error {
		require.NoError(m.t, m.copy.Close())
		defer m.open()
		b := m.baseline()
		return b.Scrub(m.place, func(c *Copy) error { return c.ConfirmExtent(0, sum) })
	}
	for name, test := range map[string]struct {
		stores bool
		read   func(m *machine, sum uint64) error
	}{
		"resync":             {true, func(m *machine, _ uint64) error { _, err := m.copy.ReadExtent(0); return err }},
		"equal copies":       {true, func(m *machine, sum uint64) error { return m.copy.ConfirmExtent(0, sum) }},
		"different copies":   {false, func(m *machine, sum uint64) error { return m.copy.ConfirmExtent(0, sum+1) }},
		"only copy":          {true, func(m *machine, _ uint64) error { return m.copy.ScrubExtent(0, true) }},
		"other copy is away": {false, func(m *machine, _ uint64) error { return m.copy.ScrubExtent(0, false) }},
		"closed and equal":   {true, whileClosed},
		"closed, different":  {false, func(m *machine, sum uint64) error { return whileClosed(m, sum+1) }},
	} {
		t.Run(name, func(t *testing.T) {
			m := broughtCopy(t)
			found, err := m.copy.VerifyExtent(0)
			require.NoError(t, err)
			require.True(t, found.Unconfirmed)
			require.NoError(t, test.read(m, found.Sum))
			require.NoError(t, m.copy.Read(0, make([]byte, 2*sums.Block)))
			m.damage(5000)
			require.Equal(t, test.stores, m.copy.Read(8, make([]byte, Sector)) != nil)
		})
	}
}

func TestGuestOvertakesTheReadForChecksums(t *testing.T) {
	for _, change := range []func(*Copy) error{
		func(c *Copy) error { return c.Write(9, make([]byte, Sector), false) },
		func(c *Copy) error { return c.Discard(8, 8, false) },
	} {
		c := broughtCopy(t).copy
		read, err := c.readWhole(0)
		require.NoError(t, err)
		require.NoError(t, change(c))
		_, err = c.storeMissing(read)
		require.NoError(t, err)
		require.NoError(t, c.Read(0, make([]byte, 2*sums.Block)))
	}
}

func TestZerosOnAThinVolumeGetNoChecksum(t *testing.T) {
	r := extentRead{data: make([]byte, 2*thinChunk), known: make([]sums.Sum, 2*thinChunk/sums.Block)}
	r.data[thinChunk+5000] = 1
	require.Len(t, r.missing(nil), 32)
	require.Equal(t, r.missing(nil)[16:], r.missing([]layout.Part{{Room: 2 * thinChunk}}))
}

func TestScrubContinuesAfterReopening(t *testing.T) {
	m := broughtCopy(t)
	for x := range uint32(testExtents) {
		require.Zero(t, m.copy.Verified())
		require.Equal(t, x, m.copy.FirstUnverified())
		require.NoError(t, m.copy.ScrubExtent(x, true))
		m.close()
		m.open()
	}
	require.NotZero(t, m.copy.Verified())
	require.Nil(t, m.copy.Unchecksummed())

	m.intend(2, 2)
	m.shelf.PowerOff()
	_ = m.copy.Abandon()
	m.open()
	require.NoError(t, m.copy.SurveyExtent(2))
	require.Equal(t, m.marked, m.copy.Unchecksummed(), "the power cut has voided them")

	m.close()
	m.place.Beside = true
	m.open()
	require.Zero(t, m.copy.Verified(), "it has other data")
}

func TestRepairTakesOnlyTheRightBlock(t *testing.T) {
	m := broughtCopy(t)
	require.NoError(t, m.copy.ScrubExtent(0, true))
	m.damage(5000)
	require.NoError(t, m.copy.Write(15, make([]byte, Sector), true))
	require.NoError(t, m.copy.Repair(1, make([]byte, sums.Block)))
	require.NoError(t, m.copy.Recheck(1))
	listed, err := m.place.BadBlocks()
	require.NoError(t, err)
	require.Equal(t, []int64{1}, listed)

	require.NoError(t, m.copy.Repair(1, broughtData[:sums.Block]))
	m.shelf.PowerOff()
	_ = m.copy.Abandon()
	m.open()
	got, want := make([]byte, sums.Block), make([]byte, sums.Block)
	copy(want, broughtData[:7*Sector])
	require.NoError(t, m.copy.Read(8, got))
	require.Equal(t, want, got)
	require.Empty(t, m.copy.Wrong())
}

func TestBlockLeavesTheListWhenItsBadSectorIsRepaired(t *testing.T) {
	m := broughtCopy(t)
	require.NoError(t, m.copy.ScrubExtent(0, true))
	m.damage(9 * Sector)
	require.NoError(t, m.copy.Write(9, broughtData[:Sector], true))
	require.NotEmpty(t, m.copy.Wrong())
	require.NoError(t, m.copy.Recheck(1))
	require.Empty(t, m.copy.Wrong())
}

func TestRecheckFlushesAKilledRepair(t *testing.T) {
	m := broughtCopy(t)
	require.NoError(t, m.copy.ScrubExtent(0, true))
	m.damage(5000)
	got, want := make([]byte, sums.Block), broughtData[:sums.Block]
	require.ErrorIs(t, m.copy.Read(sums.Block/Sector, got), ErrWrong)
	require.NoError(t, m.copy.put(sums.Block/Sector, want, false)) // as far as the repair came

	require.NoError(t, m.copy.Recheck(1))
	require.Empty(t, m.copy.Wrong())
	medium, err := os.ReadFile(filepath.Join(m.place.Folder, "data")) // the shelf keeps unflushed writes in memory
	require.NoError(t, err)
	require.Equal(t, want, medium[sums.Block:][:sums.Block])
}

func TestRestoredBackupHasChecksumsAtOnce(t *testing.T) {
	m := broughtCopy(t)
	m.close()
	stage, err := NewStage(m.place, "X")
	require.NoError(t, err)
	_, err = stage.WriteAt(broughtData[:2*sums.Block], Sector)
	require.NoError(t, err)
	require.NoError(t, stage.Sync())
	require.NoError(t, stage.Close())
	require.NoError(t, BeginRestore(m.place, "X"))
	_, err = FinishRestore(t.Context(), m.place, nil)
	require.NoError(t, err)
	m.copy, err = OpenRestored(m.place, m.head, false)
	require.NoError(t, err)
	require.NoError(t, m.copy.Read(0, make([]byte, testSize)))
	m.damage(5000)
	require.ErrorIs(t, m.copy.Read(8, make([]byte, Sector)), ErrWrong)
}

func TestBlocksWithTheirOwnCRCAreRecognized(t *testing.T) {
	for _, inversion := range []uint32{0, 0xffffffff} {
		block := bytes.Clone(broughtData[:sums.Block])
		require.False(t, SelfChecking(block))
		binary.LittleEndian.PutUint32(block[2044:], uint32(sums.Of(block[1024:2044]))^inversion)
		require.True(t, SelfChecking(block))
	}
}

// seededBlock returns a version of a block that ends in its CRC, with a seed that nothing in the block gives away.
func seededBlock(version byte) []byte {
	body := bytes.Repeat([]byte{version}, sums.Block-4)
	return binary.LittleEndian.AppendUint32(body, crc32.Update(7, crc32.MakeTable(crc32.Castagnoli), body))
}

func TestOtherVersionWithTheSameChecksumRepairsNothing(t *testing.T) {
	old, current := seededBlock(1), seededBlock(2)
	require.Equal(t, sums.Of(old), sums.Of(current))
	require.False(t, SelfChecking(old))
	for _, upgraded := range []bool{false, true} {
		from, to := broughtCopy(t), broughtCopy(t)
		require.NoError(t, to.copy.Write(0, old, true))
		require.NoError(t, from.copy.Write(0, current, true))
		if upgraded {
			require.NoError(t, from.copy.sums.digests.Write(0, []sums.Sum{0}))
			require.NoError(t, from.copy.ScrubExtent(0, false))
		}
		from.damage(100)
		extent, err := from.copy.ReadExtent(0)
		require.NoError(t, err)
		require.NoError(t, to.copy.WriteExtent(0, extent, false))
		require.NoError(t, to.copy.Recheck(0))
		got := make([]byte, sums.Block)
		require.ErrorIs(t, to.copy.Read(0, got), ErrWrong)

		require.NoError(t, from.copy.Repair(0, old))
		require.ErrorIs(t, from.copy.Read(0, got), ErrWrong)
		require.NoError(t, from.copy.Repair(0, current))
		require.NoError(t, from.copy.Read(0, got))
		require.Equal(t, current, got)
	}
}

func TestCrashesKeepTheChecksumsOfIdleExtents(t *testing.T) {
	for seed := range uint64(4) {
		m := newMachine(t, t.TempDir(), seed)
		m.write(0, 2*testSectors, false)
		for range 2 {
			require.NoError(t, m.copy.SecureChecksums())
		}
		m.write(testSectors, 9, false)
		m.crash()
		m.open()
		m.check()
		m.crash()
		m.rot(5000)
		m.open()
		require.ErrorIs(t, m.copy.Read(8, make([]byte, Sector)), ErrWrong)
		m.close()
	}
}

func TestClosedCopyReturnsNoBadBlock(t *testing.T) {
	for name, spoil := range map[string]func(*machine){
		"in its last, short block": func(m *machine) {
			m.close()
			m.rot(testSize - 3)
		},
		"that was listed before a crash": func(m *machine) {
			m.damage(5000)
			require.Error(t, m.copy.Read(8, make([]byte, Sector)))
			m.write(0, 1, true)
			m.crash()
		},
	} {
		m := broughtCopy(t)
		m.write(0, testSize/Sector, true)
		spoil(m)
		c, err := OpenClosed(m.place)
		require.NoError(t, err)
		_, err = c.ReadAt(make([]byte, testSize), 0)
		require.ErrorIs(t, err, ErrWrong, name)
		require.NoError(t, c.Close())
	}
}

func TestClosedCopyReplacesVoidChecksums(t *testing.T) {
	m := broughtCopy(t)
	m.write(0, testSectors, true)
	m.crash()
	b := m.baseline()
	require.NoError(t, b.Scrub(m.place, func(c *Copy) error { return c.ScrubExtent(0, true) }))
	require.NoError(t, b.SaveScrub(m.place))
	require.NoError(t, b.Check(t.Context(), m.place))
	require.False(t, b.Changed())
	m.rot(5000)
	m.open()
	require.ErrorIs(t, m.copy.Read(8, make([]byte, Sector)), ErrWrong)
}

func TestRepairOfAClosedCopyIsNoChangeFromDom0(t *testing.T) {
	c := newClosedCopy(t)
	b := c.take(true)
	require.NoError(t, b.Poll(t.Context(), c.place))
	scrub := func(visited *Copy) error { return visited.ScrubExtent(summedBlock>>20, false) }
	c.write(summedBlock)
	require.ErrorIs(t, b.Scrub(c.place, scrub), errNotAtRest, "a write from dom0 is no damage")

	c.hideWrites(b)
	require.NoError(t, b.Scrub(c.place, scrub))
	var afterCrash *Baseline
	require.NoError(t, b.Repair(t.Context(), c.place, func(visited *Copy) error {
		require.Len(t, visited.Wrong(), 1)
		afterCrash = c.read()
		return visited.Repair(summedBlock/sums.Block, bytes.Repeat([]byte("B"), sums.Block))
	}))
	for _, b := range []*Baseline{b, c.read(), afterCrash} {
		require.NoError(t, b.Check(t.Context(), c.place))
		require.False(t, b.Changed())
	}
	bad, err := c.place.BadBlocks()
	require.NoError(t, err)
	require.Empty(t, bad)
}

func TestFailedReadIsLeftToTheScrub(t *testing.T) {
	bad := map[int64]int{}
	c, _ := worn(t, bad)
	bad[2] = always
	require.Error(t, c.Read(testSectors, make([]byte, Sector)))
	require.Equal(t, []uint32{1}, c.TakeUnreadable())
	require.NoError(t, c.ScrubExtent(1, false))
	require.Equal(t, []int64{2}, c.Wrong())
	require.Empty(t, c.TakeUnreadable())
}

func TestRotInASampleIsNoChangeFromDom0(t *testing.T) {
	for _, checksummed := range []bool{false, true} {
		m := broughtCopy(t)
		for x := range uint32(testExtents) {
			require.NoError(t, m.copy.ScrubExtent(x, checksummed))
		}
		m.close()
		b := m.baseline()
		m.rot(5000)
		b.stored.Stamps = m.place.stamps()
		require.NoError(t, b.Check(t.Context(), m.place))
		require.Equal(t, !checksummed, b.Changed(), "without a checksum, only the sample keeps it from the guest")
		m.open()
		require.Equal(t, checksummed, m.copy.Read(8, make([]byte, Sector)) != nil)
	}
}
