package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOnlyWrongBlocksAreShared: a device may return wrong data once, and the right ones after that. The other copy gets those, and no hole.
func TestOnlyWrongBlocksAreShared(t *testing.T) {
	from, to := newMachine(t, t.TempDir(), 1), newMachine(t, t.TempDir(), 1)
	from.write(0, 32, true)
	from.damage(5000)
	b := make([]byte, 8*Sector)
	require.ErrorIs(t, from.copy.Read(8, b), ErrWrong)
	for range 255 {
		from.damage(5000) // it is as it was
	}
	require.NoError(t, from.copy.Read(8, b))
	from.damage(100)
	extent, err := from.copy.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	require.ErrorIs(t, to.copy.Read(0, b), ErrNowhere)
	require.NoError(t, to.copy.Read(8, b))
	require.EqualValues(t, 9, b[0])
	require.Equal(t, []int64{0}, to.copy.Wrong())
	require.NoError(t, errors.Join(from.copy.Close(), to.copy.Close()))
}

// TestMissingBlockOutlastsTheChecksums: a block that a resync could not deliver never reads as zeros, until somebody writes it.
func TestMissingBlockOutlastsTheChecksums(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*machine)
		missing bool
	}{
		"later generation":  {func(m *machine) { m.head.Made = 9 }, true},
		"stale":             {func(m *machine) { m.place.Stale = true }, true},
		"both":              {func(m *machine) { m.head.Made, m.place.Stale = 9, true }, true},
		"written elsewhere": {func(m *machine) { m.place.Beside = true }, true},
		"written there": {func(m *machine) {
			m.place.Beside = true
			m.writeBeside(100)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			from, to, b := newMachine(t, t.TempDir(), 1), newMachine(t, t.TempDir(), 1), make([]byte, 8*Sector)
			from.write(0, 32, true)
			from.damage(100)
			extent, err := from.copy.ReadExtent(0)
			require.NoError(t, err)
			require.NoError(t, to.copy.WriteExtent(0, extent, false))
			require.NoError(t, errors.Join(from.copy.Close(), to.copy.Close()))

			c.change(to)
			for range 2 {
				reopened, err := Open(to.place, to.head)
				require.NoError(t, err)
				require.Equal(t, c.missing, errors.Is(reopened.Read(0, b), ErrNowhere))
				require.NoError(t, reopened.Close())
			}

			reopened, err := Open(to.place, to.head)
			require.NoError(t, err)
			require.NoError(t, reopened.WriteExtent(0, extent[:int(to.head.ExtentSectors)*Sector], false))
			require.NoError(t, reopened.Read(0, b))
			require.Empty(t, reopened.Wrong())
			require.NoError(t, reopened.Close())
		})
	}
}

// writeBeside changes a byte of the closed copy.
func (m *machine) writeBeside(at int64) {
	f, err := os.OpenFile(filepath.Join(m.place.Folder, "data"), os.O_RDWR, 0)
	require.NoError(m.t, err)
	_, err = f.WriteAt([]byte{0xee}, at)
	require.NoError(m.t, errors.Join(err, f.Close()))
}

// TestBadBlockOutlastsWritesFromDom0: only a block that was written to leaves the list, and the others can still be repaired.
func TestBadBlockOutlastsWritesFromDom0(t *testing.T) {
	m, good, b := newMachine(t, t.TempDir(), 1), make([]byte, 8*Sector), make([]byte, 8*Sector)
	m.write(0, 32, true)
	require.NoError(t, m.copy.Read(0, good))
	m.damage(100)
	m.damage(5000)
	require.ErrorIs(t, m.copy.Read(0, make([]byte, 16*Sector)), ErrWrong)
	require.NoError(t, m.copy.Close())

	m.writeBeside(5001)
	m.place.Beside = true
	m.open()
	require.ErrorIs(t, m.copy.Read(0, b), ErrWrong)
	require.NoError(t, m.copy.Read(8, b))
	require.NoError(t, m.copy.Repair(0, good))
	require.NoError(t, m.copy.Read(0, b))
	require.Equal(t, good, b)
	require.NoError(t, m.copy.Close())
}

// TestPartOfWrongBlockIsWritten: it can be read then, and the rest of the block is as wrong as before, also after a loss of power.
func TestPartOfWrongBlockIsWritten(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 32, true)
	m.damage(5000)
	b, fresh := make([]byte, 8*Sector), bytes.Repeat([]byte("new!"), Sector)[:3*Sector]
	require.NoError(t, m.copy.Write(10, fresh, false))
	for range 2 {
		require.NoError(t, m.copy.Read(10, b[:3*Sector]))
		require.Equal(t, fresh, b[:3*Sector])
		err := m.copy.Read(9, b[:Sector])
		require.ErrorIs(t, err, ErrWrong)
		require.NotErrorIs(t, err, ErrNowhere, "the other copy has it")
		m.shelf.PowerOff()
		_ = m.copy.Abandon()
		m.open()
	}
	require.NoError(t, m.copy.Write(8, b[:2*Sector], false), "the other copy's, which mends it")
	require.NoError(t, m.copy.Write(13, b[:3*Sector], false))
	require.Empty(t, m.copy.Wrong())
	require.NoError(t, m.copy.Read(8, b))
	require.NoError(t, m.copy.Close())
}

// TestPartOfWrongBlockIsHeld: what belongs to a checkpoint gets to the copy also where that was wrong. Else the copy would never open again.
func TestPartOfWrongBlockIsHeld(t *testing.T) {
	m := &heldMachine{machine: newMachine(t, t.TempDir(), 1)}
	m.write(0, 32, true)
	m.damage(5000)
	m.begin()
	m.hold(10, 1)
	m.acknowledge(true)
	require.NoError(t, m.held.Settle(m.copy, false))
	m.shelf.PowerOff()
	_, _ = m.held.Close(), m.copy.Abandon()
	m.open()
	m.begin()
	b := make([]byte, Sector)
	require.NoError(t, m.copy.Read(10, b))
	require.EqualValues(t, m.now[10], b[0])
	require.NoError(t, errors.Join(m.held.Close(), m.copy.Close()))
}

// TestWhatIsLeftOfWrongBlock: the other copy has the block as it was before the guest wrote to a part of it. Both together have all of it.
func TestWhatIsLeftOfWrongBlock(t *testing.T) {
	from, to := newMachine(t, t.TempDir(), 1), newMachine(t, t.TempDir(), 1)
	from.write(0, 32, true)
	to.write(0, 32, true)
	from.damage(5000)
	fresh := bytes.Repeat([]byte("new!"), Sector)[:2*Sector]
	require.NoError(t, from.copy.Write(10, fresh, false))
	extent, err := from.copy.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	require.Empty(t, to.copy.Wrong())
	b := make([]byte, 8*Sector)
	require.NoError(t, to.copy.Read(8, b))
	require.Equal(t, fresh, b[2*Sector:4*Sector])
	require.EqualValues(t, []byte{9, 10, 13}, []byte{b[0], b[Sector], b[4*Sector]})
	require.NoError(t, errors.Join(from.copy.Close(), to.copy.Close()))
}

// TestOldPartIsNotKept: the device takes a part of a block that it cannot read, and cannot read that either. What the other copy has there is too old.
func TestOldPartIsNotKept(t *testing.T) {
	bad := map[int64]int{}
	from, _ := worn(t, bad)
	to := newMachine(t, t.TempDir(), 1)
	b := bytes.Repeat([]byte("old!"), Sector*testSectors/4)
	require.NoError(t, errors.Join(from.Write(0, b, true), to.copy.Write(0, b, true)))
	bad[1] = always
	_, err := from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, from.Write(9, bytes.Repeat([]byte("new!"), Sector/4), true))
	extent, err := from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	require.ErrorIs(t, to.copy.Read(9, b[:Sector]), ErrNowhere)
	require.NoError(t, to.copy.Close())
}

// TestGrownDiskKeepsItsHoles: the last block of a disk is wrong, and gets more sectors.
func TestGrownDiskKeepsItsHoles(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	last := testSize/Sector - 1
	m.write(last-8, 9, true)
	m.damage(testSize - 1)
	b := make([]byte, Sector)
	require.ErrorIs(t, m.copy.Read(uint64(last), b), ErrWrong)
	require.NoError(t, m.copy.Close())
	m.grow(100, false)
	m.open()
	require.ErrorIs(t, m.copy.Read(uint64(last), b), ErrWrong)
	require.NoError(t, m.copy.Close())
}

// TestOvertakenExtentIsNotShared: who waited too long for an extent lets the guest write there.
func TestOvertakenExtentIsNotShared(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 32, true)
	m.damage(5000)
	b := make([]byte, 8*Sector)
	var d damage
	require.ErrorAs(t, m.copy.Read(8, b), &d)
	require.NoError(t, m.copy.Write(8, b, false))
	_, err := m.copy.share(d, 0)
	require.ErrorIs(t, err, errOvertaken)
	require.NoError(t, m.copy.Close())
}
