package disk

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/xen/disk/intentlog"
)

// heldMachine is a copy whose guest's writes wait for checkpoints.
type heldMachine struct {
	*machine
	held    *Held
	seq     model.Seq
	waiting []waitingWrite
}

type waitingWrite struct {
	sector int
	values []uint64
}

func (m *heldMachine) begin() {
	m.held, m.waiting, m.seq = &Held{Place: m.place, spill: spill{inMemory: 8 * Sector, spillBytes: 16 * Sector}}, nil, 0
	require.NoError(m.t, m.held.Replay(m.copy))
}

func (m *heldMachine) hold(sector, n int) {
	m.intend(uint32(sector/testSectors), uint32((sector+n-1)/testSectors))
	w, b := waitingWrite{sector: sector}, make([]byte, n*Sector)
	for i := range n {
		m.next++
		w.values = append(w.values, m.next)
		binary.LittleEndian.PutUint64(b[i*Sector:], m.next)
	}
	m.seq++
	m.waiting = append(m.waiting, w)
	require.NoError(m.t, m.held.Hold(m.seq, uint64(sector), b))
}

// acknowledge ends an epoch. What was promised to be durable is so from now on, on the copy or in the journal.
func (m *heldMachine) acknowledge(durable bool) {
	if durable {
		require.NoError(m.t, m.held.Seal(m.copy, m.seq))
	}
	for _, w := range m.waiting {
		for i, v := range w.values {
			m.now[w.sector+i] = v
			m.may[w.sector+i] = append(m.may[w.sector+i], v)
		}
	}
	m.waiting = nil
	m.held.Apply(m.seq)
	if durable {
		for i := range m.may {
			m.may[i] = []uint64{m.now[i]}
		}
	}
}

// TestHeldWrites: whatever is held, sealed, dropped and lost, the copy has the writes of acknowledged checkpoints and no others. After a loss of power it
// has all that was promised to be durable.
func TestHeldWrites(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		folder, err := os.MkdirTemp("", "held")
		require.NoError(t, err)
		defer os.RemoveAll(folder)
		m := &heldMachine{machine: newMachine(t, folder, rapid.Uint64().Draw(t, "seed"))}
		defer func() { _, _ = m.held.Close(), m.copy.Abandon() }()
		m.begin()
		place := func(t *rapid.T) (sector, n int) {
			sector = rapid.IntRange(0, len(m.now)-1).Draw(t, "sector")
			return sector, rapid.IntRange(1, min(40, len(m.now)-sector)).Draw(t, "sectors")
		}
		t.Repeat(map[string]func(*rapid.T){
			"hold":        func(t *rapid.T) { m.hold(place(t)) },
			"acknowledge": func(t *rapid.T) { m.acknowledge(rapid.Bool().Draw(t, "durable")) },
			"settle": func(t *rapid.T) {
				require.NoError(t, m.held.Settle(m.copy, false))
				m.check()
			},
			"let go": func(*rapid.T) {
				require.NoError(t, m.held.LetGo())
				_ = m.copy.Close()
				m.open()
				require.NoError(t, m.held.Replay(m.copy))
				require.NoError(t, m.held.Settle(m.copy, false))
				m.check()
			},
			"begin anew": func(*rapid.T) {
				m.held.Discard()
				m.waiting, m.seq = nil, 0
			},
			"write alone": func(t *rapid.T) {
				require.NoError(t, m.held.Settle(m.copy, true))
				sector, n := place(t)
				m.write(sector, n, rapid.Bool().Draw(t, "durable"))
			},
			"lose power": func(*rapid.T) {
				m.shelf.PowerOff()
				_, _ = m.held.Close(), m.copy.Abandon()
				m.open()
				m.begin()
				m.check()
			},
			"close": func(t *rapid.T) {
				require.NoError(t, m.held.Settle(m.copy, false))
				m.close()
				require.NoError(t, m.held.Close())
				m.open()
				m.begin()
				m.check()
			},
		})
	})
}

// TestHeldOutOfOrder: a write of the next epoch may be held before the last one of this epoch. That one belongs to the checkpoint all the same.
func TestHeldOutOfOrder(t *testing.T) {
	for _, durable := range []bool{false, true} {
		m := &heldMachine{machine: newMachine(t, t.TempDir(), 1)}
		m.begin()
		b := bytes.Repeat([]byte{1}, Sector)
		require.NoError(t, m.held.Hold(2, 20, b))
		require.NoError(t, m.held.Hold(1, 0, b))
		if durable {
			require.NoError(t, m.held.Seal(m.copy, 1))
			require.NoError(t, m.held.Close())
			m.held = &Held{Place: m.place}
			require.NoError(t, m.held.Replay(m.copy))
		} else {
			m.held.Apply(1)
			m.held.Discard()
			require.NoError(t, m.held.Settle(m.copy, false))
		}
		read := make([]byte, Sector)
		require.NoError(t, m.copy.Read(0, read))
		require.Equal(t, b, read)
		require.NoError(t, m.copy.Read(20, read))
		require.Equal(t, make([]byte, Sector), read)
		require.NoError(t, m.held.Close())
		require.NoError(t, m.copy.Close())
	}
}

// TestHeldBeyondMemory: an epoch may be larger than what stays in memory.
func TestHeldBeyondMemory(t *testing.T) {
	const extents, extent = 96, 1 << 20
	place := Place{Folder: t.TempDir(), Disks: []Disk{{File: "data", Size: extents * extent}}}
	c, err := Open(place, intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: extents * extent, Extents: extents, ExtentSectors: extent / Sector})
	require.NoError(t, err)
	h := &Held{Place: place}
	for i := range extents {
		b := make([]byte, extent)
		b[0] = byte(i + 1)
		require.NoError(t, h.Hold(model.Seq(i+1), uint64(i*extent/Sector), b))
	}
	require.NoError(t, h.Seal(c, extents))
	require.NoError(t, h.Close(), "the daemon ends before the disk has it")
	h = &Held{Place: place}
	require.NoError(t, h.Replay(c))
	b := make([]byte, Sector)
	for i := range extents {
		require.NoError(t, c.Read(uint64(i*extent/Sector), b))
		require.Equal(t, byte(i+1), b[0])
	}
	require.NoError(t, h.Close())
	require.NoError(t, c.Close())
}

// TestJournalIsTriedAgain: a disk that fails while it gets what was sealed gets it the next time.
func TestJournalIsTriedAgain(t *testing.T) {
	m := &heldMachine{machine: newMachine(t, t.TempDir(), 1)}
	m.begin()
	m.hold(0, 8)
	require.NoError(t, m.held.Seal(m.copy, m.seq))
	sealed := m.waiting[0].values
	require.NoError(t, m.held.Close())
	m.held = &Held{Place: m.place}
	m.let(2)
	require.Error(t, m.held.Replay(m.copy))
	m.let(-1)
	require.NoError(t, m.held.Replay(m.copy))
	b := make([]byte, 8*Sector)
	require.NoError(t, m.copy.Read(0, b))
	for i, v := range sealed {
		require.Equal(t, v, binary.LittleEndian.Uint64(b[i*Sector:]))
	}
	require.NoError(t, m.held.Close())
	require.NoError(t, m.copy.Close())
}

// TestSpillThatIsNeverEmpty: the files of a guest that always writes do not grow without end.
func TestSpillThatIsNeverEmpty(t *testing.T) {
	s, folder, held := spill{inMemory: 1, spillBytes: 8 * Sector}, t.TempDir(), []parcel(nil)
	for i := range 100 {
		p, err := s.put(folder, bytes.Repeat([]byte{byte(i)}, Sector))
		require.NoError(t, err)
		if held = append(held, p); len(held) <= 4 {
			continue
		}
		b, err := s.get(held[0], nil)
		require.NoError(t, err)
		require.Equal(t, bytes.Repeat([]byte{byte(i - 4)}, Sector), b)
		s.drop(held[0])
		held = held[1:]
		require.LessOrEqual(t, len(s.files), 2)
		for _, f := range s.files {
			require.LessOrEqual(t, f.end, int64(8*Sector))
		}
	}
	require.NoError(t, s.close())
}

// TestSpillOnHangingDisk: while a file does not take what it was given, nobody waits for it. Afterwards it takes data again.
func TestSpillOnHangingDisk(t *testing.T) {
	s, folder := spill{inMemory: 1}, t.TempDir()
	first, err := s.put(folder, []byte("first"))
	require.NoError(t, err)
	s.writing.Lock() // as a write that hangs has it
	_, err = s.put(folder, []byte("lost"))
	require.ErrorIs(t, err, errSpill)
	s.writing.Unlock()
	second, err := s.put(folder, []byte("second"))
	require.NoError(t, err)
	for want, p := range map[string]parcel{"first": first, "second": second} {
		b, err := s.get(p, nil)
		require.NoError(t, err)
		require.Equal(t, want, string(b))
	}
	require.NoError(t, s.close())
}

// TestClosedWithWritesDue: what a copy did not take before it was closed is not written to the one that takes its place.
func TestClosedWithWritesDue(t *testing.T) {
	m := &heldMachine{machine: newMachine(t, t.TempDir(), 1)}
	m.begin()
	for seq := range model.Seq(20) { // more than memory has room for
		require.NoError(t, m.held.Hold(seq+1, uint64(seq), bytes.Repeat([]byte{1}, Sector)))
	}
	m.held.Apply(20)
	require.NoError(t, m.held.Close())
	require.NoError(t, m.held.Replay(m.copy))
	require.NoError(t, m.held.Settle(m.copy, true))
	read := make([]byte, Sector)
	require.NoError(t, m.copy.Read(0, read))
	require.Equal(t, make([]byte, Sector), read)
	require.NoError(t, m.held.Close())
	require.NoError(t, m.copy.Close())
}
