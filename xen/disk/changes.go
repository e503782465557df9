package disk

import (
	"encoding/json"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// An incremental backup has to know what has changed since an earlier one. So each backup begins a period, and a table has the period in
// which each MiB of the copy last changed. A copy has no table until a backup asks for it.
//
// The table shares the life cycle of the checksums, so a write costs no further system call while its page is in the cache:
//
//	a write                 notes its period when the data is written, and before its checksums are
//	a clean close           syncs the table
//	a crash of the daemon   the ring of recent checksums has the writes that the table lacks
//	a power cut             the extents that lose their checksums count as changed
//	anything else           such as a restore, a change from dom0 or an earlier release, voids the table

const (
	changesFile = "changes"
	periodsFile = "changes.periods"

	// PieceBytes is the unit in which changes are tracked.
	PieceBytes  = 1 << 20
	pieceBlocks = PieceBytes / sums.Block
	// keptPeriods is how many of the latest marks a copy honours.
	keptPeriods = 1024
)

// storedPeriods is periodsFile, in JSON. See xen/FORMATS.md.
type storedPeriods struct {
	Made model.Gen `json:"made"`
	Size int64     `json:"size"`
	// Openings are those of the copy for which the table counts. A release that does not know the table begins another one.
	Openings [2]uint64 `json:"openings"`
	// InUse is the opening of which the table may lack the writes to unreliable extents, or 0.
	InUse uint64 `json:"inUse,omitempty"`
	// Period is the present one, and the last of Nonces belongs to it. They tell apart the periods of a copy that was rolled back.
	Period uint32   `json:"period"`
	Nonces []uint64 `json:"nonces"`
}

// changeTable is the table of a copy with its periods. A fault in them never fails a write: it voids them, before the next sync of the
// checksums succeeds.
type changeTable struct {
	place Place

	table  atomic.Pointer[sums.Sums] // nil: changes are not tracked
	period atomic.Uint32
	lost   atomic.Bool // the table may lack a change

	mu     iolock.Mutex // held while periodsFile is written or removed
	stored storedPeriods
	voided bool
}

// changesBytes returns the size of the table for a copy of so many bytes.
func changesBytes(size int64) int64 { return sums.Bytes((size + pieceBlocks - 1) / pieceBlocks) }

// noChanges returns those of a copy that has no table.
func (p Place) noChanges(head *intentlog.Head, opening uint64) *changeTable {
	return &changeTable{place: p, stored: storedPeriods{Made: head.Made, Size: head.Size, Openings: [2]uint64{opening}}}
}

// loadChanges returns those of a copy whose last opening is given. They have no table if that does not count, or after an error.
func (p Place) loadChanges(open func(string, int64) (device.Device, error), head *intentlog.Head, opening uint64) (*changeTable, error) {
	t := p.noChanges(head, opening)
	text, err := os.ReadFile(filepath.Join(p.Folder, periodsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	var stored storedPeriods
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil {
		return t, err
	}
	if stored.Made != head.Made || stored.Size != head.Size || opening == 0 || !slices.Contains(stored.Openings[:], opening) {
		return t, nil
	}
	file, err := open(filepath.Join(p.Folder, changesFile), changesBytes(head.Size))
	if err != nil {
		return t, err
	}
	device.Evict(file, 0, file.Size()) // the kernel would go on showing what it could not write
	t.stored = stored
	t.period.Store(stored.Period)
	t.table.Store(p.tableOn(file))
	return t, nil
}

// openChanges is loadChanges for a caller who may change the copy, and so must not leave a table behind that it could not open.
func (p Place) openChanges(head *intentlog.Head, opening uint64) (*changeTable, error) {
	t, err := p.loadChanges(p.devices().Open, head, opening)
	if err != nil {
		err = p.voidChanges()
	}
	return t, err
}

// voidChanges makes all marks of a copy void, durably.
func (p Place) voidChanges() error {
	if !p.mayHave(periodsFile) {
		return nil
	}
	return p.removeDurably(periodsFile)
}

// note follows a change to the data of some blocks.
func (t *changeTable) note(blocks span) { t.noteIn(t.period.Load(), blocks) }

func (t *changeTable) noteIn(period uint32, blocks span) {
	if table := t.table.Load(); table != nil {
		t.check(table.Raise(blocks.first/pieceBlocks, blocks.last/pieceBlocks, sums.Sum(period)))
	}
}

// check takes the result of an operation on the table or its periods.
func (t *changeTable) check(err error) {
	if err != nil && !errors.Is(err, fs.ErrClosed) {
		t.lost.Store(true)
	}
}

// cached reports whether note needs no I/O.
func (t *changeTable) cached(first, last int64) bool {
	table := t.table.Load()
	return table == nil || t.lost.Load() || table.Cached(first/pieceBlocks, last/pieceBlocks)
}

// flush calls the table's Sync or WriteOut. It fails only if the table lacks a change and cannot be voided, or is closed.
func (t *changeTable) flush(how func(*sums.Sums) error) error {
	table := t.table.Load()
	if table == nil {
		return nil
	}
	if !t.lost.Load() {
		err := how(table)
		if t.check(err); !t.lost.Load() {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.voided {
		return nil
	}
	err := t.place.removeDurably(periodsFile)
	t.voided = err == nil
	return err
}

func (t *changeTable) sync() error { return t.flush((*sums.Sums).Sync) }

// store replaces the periods, durably. The caller holds mu.
func (t *changeTable) store(periods storedPeriods) error {
	return writeDurably(t.place.devices(), filepath.Join(t.place.Folder, periodsFile), periods)
}

// update changes the periods. Without a table, they only wait in memory for the first mark.
func (t *changeTable) update(change func(*storedPeriods)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.stored)
	if t.table.Load() != nil && !t.lost.Load() {
		t.check(t.store(t.stored))
	}
}

// renew makes the table count for the copy's last opening, and for the one that is about to be recorded. inUse is that one, or 0.
func (t *changeTable) renew(last, next, inUse uint64) {
	t.update(func(s *storedPeriods) { s.Openings, s.InUse = [2]uint64{last, next}, inUse })
}

// rest records that the table has all changes, durably. It follows a sync, when nobody writes to the copy any more.
func (t *changeTable) rest() { t.update(func(s *storedPeriods) { s.InUse = 0 }) }

// interrupted reports whether the table may lack the last writes of an opening. It must precede any use by several goroutines.
func (t *changeTable) interrupted(opening uint64) bool {
	return t.table.Load() != nil && t.stored.InUse == opening
}

var errChangesLost = errors.New("the copy's table of changes has failed")

// begin starts a period, durably. A write that ends after it has returned is noted in that period or a later one.
func (t *changeTable) begin() (Mark, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost.Load() {
		return Mark{}, errChangesLost
	}
	if t.table.Load() == nil {
		if err := t.create(); err != nil {
			return Mark{}, err
		}
	}
	next, mark := t.stored, Mark{Period: t.stored.Period + 1, Nonce: rand.Uint64()}
	kept := next.Nonces[max(0, len(next.Nonces)+1-keptPeriods):]
	next.Period, next.Nonces = mark.Period, append(slices.Clone(kept), mark.Nonce)
	if err := t.store(next); err != nil {
		return Mark{}, err
	}
	t.stored = next
	t.period.Store(mark.Period)
	return mark, nil
}

// create makes an empty table. The caller holds mu.
func (t *changeTable) create() error {
	p := t.place
	if err := errors.Join(p.voidChanges(), p.removeDurably(changesFile)); err != nil {
		return err
	}
	file, err := p.beside(changesFile, changesBytes(t.stored.Size))
	if err != nil {
		return err
	}
	t.table.Store(p.tableOn(file))
	return nil
}

// newest returns the period of the latest mark that the table honours, or 0.
func (t *changeTable) newest(marks []Mark) (period uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost.Load() {
		return 0
	}
	for _, mark := range marks {
		age, nonces := int64(t.stored.Period)-int64(mark.Period), t.stored.Nonces
		if age >= 0 && age < int64(len(nonces)) && nonces[len(nonces)-1-int(age)] == mark.Nonce {
			period = max(period, mark.Period)
		}
	}
	return period
}

func (t *changeTable) close() error {
	if table := t.table.Load(); table != nil {
		return table.Close()
	}
	return nil
}
