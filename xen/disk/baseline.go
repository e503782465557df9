package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/intentlog"
)

// ErrObsolete is returned for a baseline whose copy has been opened since, or is gone. It says nothing about the disks.
var ErrObsolete = errors.New("the baseline is not that of the present copy")

// baselineFile is a duplicate of the baseline in the copy's folder, for the case that the host loses its system disk.
const baselineFile = "baseline"

// ErrStillOpen is returned if the disks of a copy that is open for a resync may have been written to. The check needs it closed.
var ErrStillOpen = errors.New("the disks may have been changed from dom0")

// Baseline records the state of a closed copy, to detect writes that bypass Holdfast, such as a backup that is restored from dom0. Those are in neither
// the write intent nor the checksums, so the mirror would take them for damage and repair a part of them from the other copy.
//
// There are three checks, the cheapest first:
//
//	stamps     mtime of a file, write counter of a block device   no I/O
//	samples    checksums of up to 8 MiB of each disk              see a snapshot that was rolled back below the device
//	checksums  of all blocks that Holdfast has written            only if the stamps are inconclusive, as a device's are after a reboot
//
// Its methods may be called from several goroutines.
type Baseline struct {
	// Pool, VM and Made identify the copy, as in intentlog.Head. Gen is the VM's generation when the baseline was taken.
	Pool      string
	VM        model.VMID
	Made, Gen model.Gen

	path    string
	changed atomic.Bool
	checked atomic.Int64          // see Progress
	failure atomic.Pointer[error] // see Failure

	mu        iolock.Mutex // held during a check
	stored    storedBaseline
	saved     [2]bool // whether path, and the duplicate, have stored
	current   bool    // a check in this process has found it to be that of the present copy, and has compared what it had to
	intentLog stamp   // of the copy's log at that check
	reading   *Place  // where the copy is open, or nil; see BeginReading
	visited   *Copy   // of the last visit, whose progress the next one continues; may be nil
}

// storedBaseline is the file of a baseline, in JSON. See xen/FORMATS.md.
type storedBaseline struct {
	Pool string     `json:"pool"`
	VM   model.VMID `json:"number"`
	Made model.Gen  `json:"made"`
	Gen  model.Gen  `json:"generation"`
	// Records is the length of the copy's log. Every Open adds to it, also that of a release which knows no baselines.
	Records uint64        `json:"records"`
	Log     uint64        `json:"log,omitempty"` // the inode of that log
	Stamps  []stamp       `json:"stamps"`
	Samples []diskSamples `json:"samples"`
	// Unverified says that the disks may have been changed before the baseline was taken.
	Unverified bool `json:"unverified,omitempty"`
	Changed    bool `json:"changed,omitempty"`
	// Read says that the copy was opened for a resync from it, or scrubbed, since the last check, so Records is out of date.
	Read bool `json:"read,omitempty"`
}

func newBaseline(path string, s storedBaseline) *Baseline {
	b := &Baseline{Pool: s.Pool, VM: s.VM, Made: s.Made, Gen: s.Gen, path: path, stored: s}
	b.changed.Store(s.Changed)
	return b
}

// TakeBaseline records the state of a closed copy of want's VM in the file path. watched says that the copy was in use until now; otherwise the first
// check compares all checksums. If only the file cannot be written, the baseline is returned with the error.
func TakeBaseline(p Place, want intentlog.Head, path string, gen model.Gen, watched bool) (*Baseline, error) {
	done, err := p.stay()
	if err != nil {
		return nil, err
	}
	defer done()
	p.ReplayChecksums()
	head, state, err := p.ReadIntentLog()
	if err != nil {
		return nil, err
	}
	if head.Pool != want.Pool || head.VM != want.VM {
		return nil, ErrOther
	}
	s := storedBaseline{Pool: head.Pool, VM: head.VM, Made: head.Made, Gen: gen, Records: state.DurabilityCount, Unverified: !watched}
	s.describe(p.oldest(len(head.Sizes())))
	b := newBaseline(path, s)
	return b, b.save(p)
}

// describe takes the stamps and the samples.
func (s *storedBaseline) describe(p Place) {
	p.syncDisks()
	s.Stamps, s.Log = p.stamps(), p.intentLogStamp().Inode
	if disks, err := p.openDisks(); err == nil { // else the stamps and checksums have to do
		for _, d := range disks {
			s.Samples = append(s.Samples, takeSamples(d, d.Size()))
		}
		_ = closeAll(disks) // nothing was written
	}
}

// ReadBaseline reads the file that TakeBaseline wrote. It returns nil if there is none.
func ReadBaseline(path string) (*Baseline, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var s storedBaseline
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return newBaseline(path, s), nil
}

// ErrMaybeChanged is returned if the baseline in a copy's folder can neither show nor rule out a change.
var ErrMaybeChanged = errors.New("the baseline of the copy is damaged or out of date")

// ChangedWhileClosed reports whether a copy was changed from dom0, judged only by the baseline in its own folder. One that has none, or
// was opened since, counts as unchanged. It may have to read the whole copy, until ctx ends.
func ChangedWhileClosed(ctx context.Context, p Place) (bool, error) {
	b, err := ReadBaseline(filepath.Join(p.Folder, baselineFile))
	if _, unread := errors.AsType[*fs.PathError](err); err != nil && !unread {
		return false, ErrMaybeChanged
	}
	if b == nil {
		return false, err
	}
	if now := p.intentLogStamp().Inode; now != b.stored.Log && now != 0 { // the folder was copied, so only the content can tell
		clear(b.stored.Stamps)
	}
	wasOpen := b.stored.Read && !b.Changed() // then it misses later openings, and takes a guest's writes for a change
	switch err := b.Check(ctx, p); {
	case errors.Is(err, ErrObsolete):
		return false, nil
	case wasOpen && b.Changed():
		return false, ErrMaybeChanged
	default:
		return b.Changed(), err
	}
}

// DropBaseline deletes the baseline in the folder of a copy that is in use again.
func DropBaseline(p Place) error { return p.devices().Remove(filepath.Join(p.Folder, baselineFile)) }

// Changed reports whether a check has found a change. That stays so until the baseline is removed. It does not wait.
func (b *Baseline) Changed() bool { return b.changed.Load() }

// MarkChanged records a change that the caller knows of, and that a check need not find.
func (b *Baseline) MarkChanged(p Place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.store(p, b.stored.Stamps, true)
}

// Progress returns how many bytes of the copy a running comparison of checksums has passed, or 0. It does not wait.
func (b *Baseline) Progress() int64 { return b.checked.Load() }

// Failure returns why the last Poll could not look at the disks, or nil. It does not wait.
func (b *Baseline) Failure() error {
	if err := b.failure.Load(); err != nil && !errors.Is(*err, ErrStillOpen) && !errors.Is(*err, context.Canceled) {
		return *err
	}
	return nil
}

// Poll looks for a change. It reads the disks only if their stamps, or that of the copy's log, have changed, so it can be called often.
func (b *Baseline) Poll(ctx context.Context, p Place) (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer func() { b.failure.Store(new(err)) }()
	if b.current && (b.stored.Changed || slices.Equal(b.covered(p).stamps(), b.stored.Stamps) && p.intentLogStamp() == b.intentLog) {
		b.store(p, b.stored.Stamps, b.stored.Changed)
		return nil
	}
	return b.check(ctx, p)
}

// Check looks for a change before the copy is used. It may have to read the whole copy, until ctx ends. After an error nothing is known.
func (b *Baseline) Check(ctx context.Context, p Place) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.check(ctx, p)
}

func (b *Baseline) check(ctx context.Context, p Place) error {
	if b.reading != nil {
		return b.checkStamps()
	}
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	p.ReplayChecksums()
	log := p.intentLogStamp()
	head, state, err := p.ReadIntentLog()
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, intentlog.ErrNone) || errors.Is(err, intentlog.ErrDamaged):
		return ErrObsolete // Open finds out what was lost
	case err != nil:
		return err
	case head.Pool != b.Pool || head.VM != b.VM || head.Made != b.Made || state.DurabilityCount != b.stored.Records && !b.stored.Read:
		return ErrObsolete
	case b.stored.Changed:
		b.current = true
		return nil
	}
	p = b.covered(p)
	p.syncDisks()
	now := p.stamps()
	found := weigh(now, b.stored.Stamps)
	changed := found == written
	if !changed {
		if changed, err = b.compare(ctx, p, &head, &state, found == inconclusive || b.stored.Unverified); err != nil {
			return err
		}
		changed = changed || weigh(p.stamps(), now) == written
	}
	b.current, b.intentLog, b.stored.Records, b.stored.Log = true, log, state.DurabilityCount, log.Inode
	b.store(p, now, changed)
	return nil
}

// covered leaves out the disks that were added since the baseline was taken.
func (b *Baseline) covered(p Place) Place { return p.oldest(len(b.stored.Stamps)) }

// store records the outcome of a check.
func (b *Baseline) store(p Place, stamps []stamp, changed bool) {
	s := &b.stored
	if changed != s.Changed || s.Unverified || s.Read != (b.reading != nil) || !slices.Equal(stamps, s.Stamps) {
		s.Stamps, s.Unverified, s.Changed, s.Read = stamps, false, changed, b.reading != nil
		b.changed.Store(changed)
		b.saved = [2]bool{}
	}
	_ = b.save(p) // on a full disk the old file stays, and the next poll tries again
}

// save writes the files that are out of date.
func (b *Baseline) save(p Place) (err error) {
	for i, path := range slices.Compact([]string{b.path, filepath.Join(p.Folder, baselineFile)}) {
		if !b.saved[i] {
			failure := writeDurably(p.devices(), path, b.stored)
			b.saved[i], err = failure == nil, errors.Join(err, failure)
		}
	}
	return err
}

// Allow runs write, with which Holdfast itself changes the disks outside the guest's data, and does not count that as a change.
func (b *Baseline) Allow(ctx context.Context, p Place, write func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	unchanged := b.check(ctx, p) == nil && !b.stored.Changed
	err := write()
	if unchanged {
		p.syncDisks()
		b.store(p, b.covered(p).stamps(), false)
	}
	return err
}

// BeginReading keeps the baseline valid while the copy is open as the source of a resync. It has to follow a check that found no change,
// and the opening, which may grow the disks. Until EndReading, checks compare only the stamps.
func (b *Baseline) BeginReading(p Place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p = b.covered(p)
	p.Disks = slices.Clone(p.Disks)
	b.reading, b.current, b.visited = &p, false, nil
	p.syncDisks()
	b.store(p, p.stamps(), false)
}

// EndReading takes that the copy is closed again.
func (b *Baseline) EndReading() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reading = nil
}

// CheckStamps is Poll between BeginReading and EndReading, and does nothing at other times.
func (b *Baseline) CheckStamps() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.checkStamps()
}

func (b *Baseline) checkStamps() error {
	if b.reading != nil && !slices.Equal(b.reading.stamps(), b.stored.Stamps) {
		return ErrStillOpen
	}
	return nil
}

// Remove deletes the baseline's file, but not the duplicate in the copy's folder.
func (b *Baseline) Remove() error { return claim.Of(nil).Remove(b.path) }

// DropJournal deletes the checkpoint journal of a closed copy whose disks were changed. Replayed, it would write old data over the new.
func DropJournal(p Place) error {
	if err := p.devices().Remove(filepath.Join(p.Folder, journalFile)); err != nil {
		return err
	}
	return p.devices().SyncFolder(p.Folder)
}

func (p Place) intentLogStamp() stamp { return stampOf(filepath.Join(p.Folder, intentLogFile)) }

// ReadIntentLog returns the header and the state of the write-intent log of a closed copy. It writes nothing.
func (p Place) ReadIntentLog() (intentlog.Head, intentlog.State, error) {
	if err := p.mounted(); err != nil {
		return intentlog.Head{}, intentlog.State{}, err
	}
	d, err := p.devices().Open(filepath.Join(p.Folder, intentLogFile), 0)
	if err != nil {
		return intentlog.Head{}, intentlog.State{}, err
	}
	m, err := intentlog.Open(d)
	if err != nil {
		return intentlog.Head{}, intentlog.State{}, errors.Join(err, d.Close())
	}
	return m.Head(), m.State(), m.Close()
}
