package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/view"
)

// Journal moves a recovery copy from one point to the next, atomically.
//
//	   on the copy       sealed         stored
//	───────────────┼───────────────┼──────────────┤
//	          state.From       state.To         tail
//
// Seal makes the records durable, and then the state that names them. Apply writes them to the copy, flushes it, and only then moves
// From. After a crash at any moment, Replay writes the sealed records again, and the rest is dropped.
//
// The first error is final: the copy has to be opened again.
type Journal struct {
	place     disk.Place
	copy      *disk.Copy
	state     state
	stateFile device.Device
	records   segments
	tail      int64
	err       error

	// seeding says that the copy has nothing to preserve, so that the first copy of each extent need not pass through the journal.
	seeding bool
	// touched are the extents that an entry has changed, or will, since the journal was last empty.
	touched  model.Bitmap
	snapshot *view.View // of a recovery test; may be nil
	decoder  decoder
	buffer   []byte
}

// Options say how a recovery copy is opened.
type Options struct {
	// Since is the generation since which the host has it.
	Since model.Gen
	// Blank says that the copy holds no state of the disks, as when it has just been created.
	Blank bool
	// Preserve says that its data must stay whole until the first point is sealed, because the VM once ran on it.
	Preserve bool
}

// Open opens the journal of a copy, after Replay. It puts all extents into the copy's write-intent log.
func Open(p disk.Place, c *disk.Copy, opt Options) (*Journal, error) {
	s, err := readState(p)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	head := c.Head()
	s = state{Since: max(s.Since, opt.Since), Point: s.Point, Segment: min(max(head.Size/16&^(minSegment-1), minSegment), maxSegment)}
	if opt.Blank || c.Lost() {
		s.Point = Point{}
	}
	j, err := newJournal(p, c, s)
	if err != nil {
		return nil, err
	}
	j.seeding, j.touched = s.Number == 0 && (opt.Blank || !opt.Preserve), model.NewBitmap(int(head.Extents))
	marked := make(chan error, 1)
	c.IntentLog().Intend(0, head.Extents-1, func(err error) { marked <- err })
	// Store skips what the copy has already, and an earlier daemon may have left that in the page cache.
	if err = errors.Join(<-marked, c.Flush()); err == nil {
		err = errors.Join(s.write(j.stateFile), removeSegments(p))
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	if c.Lost() {
		c.Trust() // nobody counts on its data any more
	}
	return j, nil
}

func newJournal(p disk.Place, c *disk.Copy, s state) (*Journal, error) {
	file, err := createState(p)
	if err != nil {
		return nil, err
	}
	return &Journal{place: p, copy: c, state: s, stateFile: file, records: segments{place: p, size: s.Segment}, tail: s.To}, nil
}

// Replay applies the sealed part of a copy's journal, if it has one, and drops the rest. It must follow each opening of any copy: after a
// fail-back, the last point may still be in the journal. If a journal with records is damaged, the copy may be a mixture of two points.
// Replay then records that the copy is lost, and returns an error; the next opening succeeds.
func Replay(p disk.Place, c *disk.Copy) error {
	s, err := readState(p)
	if errors.Is(err, ErrDamaged) && !hasSegments(p.Folder) {
		// Records are removed only once they are applied, so the data is whole. The VM may have run on it since a fail-over.
		return discard(p, 0)
	}
	if err == nil && s.From < s.To {
		err = replay(p, c, s)
	}
	switch {
	case err == nil && s.Since == 0:
		return nil
	case err == nil:
		return removeSegments(p)
	case !errors.Is(err, ErrDamaged):
		return err
	case c.Lost():
		return discard(p, s.Since)
	}
	c.IntentLog().Lose()
	return errors.Join(err, c.IntentLog().Begin())
}

func replay(p disk.Place, c *disk.Copy, s state) error {
	j, err := newJournal(p, c, s)
	if err != nil {
		return err
	}
	var preimages disk.Preimages
	if err = s.write(j.stateFile); err == nil { // if its sync has failed, it is only in the page cache
		preimages, err = readPreimages(p, s.Sum)
	}
	if err == nil {
		err = c.BeforeReplay(preimages, j.eachSealed)
	}
	if err == nil {
		err = j.Apply()
	}
	return errors.Join(err, j.Close())
}

// eachSealed visits the sealed entries, in order.
func (j *Journal) eachSealed(visit disk.WriteVisitor) error {
	_, _, err := scan(&j.records, j.state.From, j.state.To, math.MaxUint64, func(e *Entry) error {
		data, err := j.check(e)
		if err != nil {
			return err
		}
		return visit(e.Sector, e.Count, data)
	})
	return err
}

// discard replaces a damaged journal with an empty one.
func discard(p disk.Place, since model.Gen) error {
	file, err := createState(p)
	if err != nil {
		return err
	}
	return errors.Join(state{Since: since, Segment: minSegment}.write(file), file.Close(), removeSegments(p))
}

// Point returns the newest sealed point.
func (j *Journal) Point() Point { return j.state.Point }

// Close closes the journal, and fails its snapshot. The copy stays open.
func (j *Journal) Close() error {
	j.snapshot.Fail(errors.New("the recovery copy was closed"))
	return errors.Join(j.records.close(), j.stateFile.Close())
}

// do runs an operation, unless an earlier one has failed.
func (j *Journal) do(operation func() error) error {
	if j.err == nil {
		j.err = operation()
	}
	return j.err
}

// Fail stands for an entry that was refused: no later point can be sealed.
func (j *Journal) Fail(why error) error { return j.do(func() error { return why }) }

// Store appends a write. Entries must come in the order of their sequence numbers.
func (j *Journal) Store(e Entry) error { return j.do(func() error { return j.append(&e) }) }

// StoreExtent is Store for a whole extent.
func (j *Journal) StoreExtent(seq model.Seq, extent uint32, payload []byte) error {
	return j.do(func() (err error) {
		e := Entry{Seq: seq, Payload: payload}
		if e.Sector, e.Count, err = j.extent(extent); err != nil {
			return err
		}
		switch {
		case j.touched.Has(extent):
		case j.seeding:
			// The first point has every extent, so this entry is part of it. Later entries for the extent may not be.
			if j.touched.Set(extent); j.has(&e) {
				return nil
			}
			return j.write(&e)
		case j.has(&e):
			return nil
		}
		return j.append(&e)
	})
}

func (j *Journal) extent(extent uint32) (first uint64, count uint32, err error) {
	head := j.copy.Head()
	if extent >= head.Extents {
		return 0, 0, fmt.Errorf("the recovery copy has no extent %d", extent)
	}
	first = uint64(extent) * uint64(head.ExtentSectors)
	return first, uint32(min(uint64(head.ExtentSectors), uint64(head.Size/sector)-first)), nil
}

// Unvouched is disk.Copy.Unvouched for the arguments of StoreExtent.
func (j *Journal) Unvouched(extent uint32, payload []byte, mayBeNewer func(int64) bool) (contradicted, others []disk.Version, err error) {
	first, count, err := j.extent(extent)
	if err != nil {
		return nil, nil, err
	}
	at, size := int64(first)*sector, int(count)*sector
	contradicted, others, err = j.copy.Unvouched(at, size, nil, mayBeNewer)
	if len(contradicted)+len(others) == 0 { // as nearly always, so the payload is not decoded twice
		return nil, nil, err
	}
	data, err := j.check(&Entry{Sector: first, Count: count, Payload: payload})
	if err != nil {
		return nil, nil, err
	}
	return j.copy.Unvouched(at, size, data, mayBeNewer)
}

// Extent returns what the copy has in an extent, or nil if that cannot be read.
func (j *Journal) Extent(extent uint32) []byte {
	first, count, err := j.extent(extent)
	data := make([]byte, int(count)*sector)
	if err != nil || j.copy.Read(first, data) != nil {
		return nil
	}
	return data
}

// has reports whether the copy has the data of an entry already. Only an entry that Receive has resolved is likely to be there.
func (j *Journal) has(e *Entry) bool {
	if len(e.Payload) == 0 || e.Payload[0] != encodingRaw {
		return false
	}
	data := j.Extent(uint32(e.Sector / uint64(j.copy.Head().ExtentSectors)))
	return data != nil && bytes.Equal(data, e.Payload[1:])
}

// check returns why an entry could not be applied. It must not be sealed then.
func (j *Journal) check(e *Entry) (data []byte, err error) {
	if sectors := uint64(j.copy.Head().Size / sector); e.Count == 0 || e.Sector >= sectors || uint64(e.Count) > sectors-e.Sector {
		return nil, fmt.Errorf("%d sectors at %d are outside the recovery copy", e.Count, e.Sector)
	}
	if isZeros(e.Payload) {
		return nil, nil
	}
	return j.decoder.decode(e.Payload, int(e.Count)*sector)
}

func (j *Journal) append(e *Entry) error {
	if _, err := j.check(e); err != nil {
		return err
	}
	// A guest that always writes faster than the link would otherwise fill the file system, which other copies need too.
	head := j.copy.Head()
	if j.tail-j.state.From > 2*head.Size+maxSegment {
		return errors.New("the journal has grown to twice the size of the disks without a recovery point: the link is too slow for the guest's writes")
	}
	first, last := (&model.IO{Sector: e.Sector, Count: e.Count}).Extents(head.ExtentSectors)
	for x := first; x <= last; x++ {
		j.touched.Set(x)
	}
	j.buffer = e.appendRecord(j.buffer[:0])
	if _, err := j.records.WriteAt(j.buffer, j.tail); err != nil {
		return fmt.Errorf("write the journal of the recovery copy: %w", err)
	}
	j.tail += int64(len(j.buffer))
	return nil
}

// write writes an entry to the copy.
func (j *Journal) write(e *Entry) error {
	data, err := j.check(e)
	if err != nil {
		return err
	}
	j.snapshot.Preserve(int64(e.Sector)*sector, int64(e.Count)*sector)
	if data == nil {
		return j.copy.Discard(e.Sector, e.Count, false)
	}
	return j.copy.Write(e.Sector, data, false)
}

// Seal makes the entries up to last durable, as one point. The point before must have been applied.
func (j *Journal) Seal(last model.Seq, point Point) error {
	return j.do(func() (err error) {
		next := j.state
		next.Point = point
		var preimages disk.Preimages
		next.To, next.Sum, err = scan(&j.records, next.From, j.tail, last, func(e *Entry) (err error) {
			if !isZeros(e.Payload) {
				preimages, err = j.copy.AddPreimages(preimages, e.Sector, e.Count)
			}
			return err
		})
		if err == nil {
			err = writePreimages(j.place, preimages, next.Sum)
		}
		if err != nil {
			return err
		}
		if err = j.records.sync(); err == nil && j.seeding {
			err = j.copy.Flush()
		}
		if err != nil {
			return err
		}
		j.state, j.seeding = next, false
		return next.write(j.stateFile)
	})
}

// Apply writes the sealed entries to the copy, durably, and frees their space.
func (j *Journal) Apply() error {
	return j.do(func() error {
		s := &j.state
		_, sum, err := scan(&j.records, s.From, s.To, math.MaxUint64, j.write)
		if err == nil && sum != s.Sum {
			err = fmt.Errorf("%w: it has other records than were sealed", ErrDamaged)
		}
		if err == nil {
			err = j.copy.Flush()
		}
		if err != nil {
			return err
		}
		first := s.From / s.Segment
		if s.From, s.Sum = s.To, 0; s.To == j.tail {
			j.touched.Reset()
		}
		if err := s.write(j.stateFile); err != nil {
			return err
		}
		return j.records.remove(first, s.To/s.Segment)
	})
}

// Drop drops the entries that are not sealed.
func (j *Journal) Drop() error {
	return j.do(func() error {
		s, last := &j.state, j.tail/j.state.Segment
		if j.tail = s.To; s.From == s.To {
			j.touched.Reset()
		}
		return j.records.remove(s.To/s.Segment+1, last+1)
	})
}

// snapshotReserve is the room that a snapshot leaves for the journal.
const snapshotReserve = 2 * maxSegment

// Snapshot returns a writable view of the point that the copy is at, while later points are applied. The caller has to close it. It takes
// the place of any earlier one.
func (j *Journal) Snapshot() (*view.View, error) {
	if j.err != nil {
		return nil, j.err
	}
	s, err := view.New(view.Config{
		Disk: copyReader{j.copy}, Size: j.copy.Head().Size, Folder: j.place.Folder, Reserve: snapshotReserve, Room: j.place.Room,
	})
	if err == nil {
		j.snapshot.Fail(view.ErrClosed)
		j.snapshot = s
	}
	return s, err
}

// copyReader reads whole sectors of a copy.
type copyReader struct{ copy *disk.Copy }

func (r copyReader) ReadAt(b []byte, at int64) (int, error) {
	if err := r.copy.Read(uint64(at/sector), b); err != nil {
		return 0, err
	}
	return len(b), nil
}
