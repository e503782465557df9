package repository

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
)

// Image is the disks of a VM at one instant. volume.Image describes Next and Unchanged, which are called from one goroutine.
type Image interface {
	Manifest() archive.Manifest
	Next(disk int, offset int64, b []byte) (n int, sparse bool, err error)
	Unchanged(marks []string, disk int, offset int64, fingerprints []uint64) ([]bool, error)
	// Finish follows the last read. It fails unless all that was read shows one instant.
	Finish() (Outcome, error)
}

// Outcome is what is known of an Image once it has been read.
type Outcome struct {
	// Marks are what the next backup passes to Unchanged.
	Marks []string
	// Lost are the sectors that were read as zeros, because no copy has them.
	Lost []archive.Lost
}

// Written describes a backup that counts.
type Written struct {
	Entry
	Lost []archive.Lost
	// Read is how many bytes of the image it has read, and Stored how many it has added to the Store.
	Read, Stored int64
}

// ErrOvertaken is returned if another host has stored a backup of the VM meanwhile.
var ErrOvertaken = errors.New("another host has stored a backup of the VM meanwhile")

// lockMargin covers the time from Begin to the instant of the image, from which the lock of the index counts.
const lockMargin = 24 * time.Hour

// Writer makes one backup.
type Writer struct {
	repository *Repository
	entry      Entry
	parent     *Backup // nil: there is none that can be used
	inventory  inventory
	lockUntil  time.Time

	image      Image
	zerosUntil int64 // the disk that is being read has only zeros from the last read up to there
	read       int64
	stored     atomic.Int64

	mu      sync.Mutex
	handled map[shortRef]bool // see isFirstUse
}

// Begin prepares a backup. That takes time for each piece that the series has, so it comes before the image.
func (r *Repository) Begin(ctx context.Context, s Series, manual bool) (*Writer, error) {
	if len(r.Keys) == 0 {
		return nil, errors.New("the pool has no recovery key")
	}
	w := &Writer{repository: r, entry: Entry{Series: s, Manual: manual}, handled: map[shortRef]bool{}}
	if r.Lock > 0 { // in steps, because each one takes a request for every piece
		w.lockUntil = time.Now().Add(lockMargin).Truncate(r.Lock).Add(2 * r.Lock).UTC()
	}
	l, err := r.listSeries(ctx, s)
	if err != nil {
		return nil, err
	}
	w.entry.Generation = l.newestGeneration() + 1
	if parent, found := l.parent(); found {
		w.parent, err = r.readIndex(ctx, parent, r.Keys[:1])
		if err != nil && !isGone(err) && !errors.Is(err, ErrNoKey) {
			return nil, err
		}
	}
	if w.inventory, err = r.takeInventory(ctx, s); err == nil && w.parent != nil && w.parent.index.LockedUntil.Before(w.lockUntil) {
		err = w.extendLocks(ctx)
	}
	return w, err
}

// extendLocks locks all that the parent uses for as long as this backup needs.
func (w *Writer) extendLocks(ctx context.Context) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(inFlight)
	for _, pageRef := range slices.Concat(w.parent.index.Pages...) {
		p, err := w.parent.readPage(groupCtx, pageRef)
		if err != nil && !isGone(err) {
			return cmp.Or(group.Wait(), err)
		}
		for _, r := range append(p.refs(), pageRef) {
			if !r.isZeros() && w.inventory.has(r) && w.isFirstUse(r) {
				group.Go(func() error { return w.lock(groupCtx, r) })
			}
		}
	}
	return group.Wait()
}

// isFirstUse keeps equal pieces from being stored or locked again.
func (w *Writer) isFirstUse(r ref) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := !w.handled[r.short()]
	w.handled[r.short()] = true
	return first
}

// Write stores an image. progress is told the percentage whenever that changes.
func (w *Writer) Write(ctx context.Context, image Image, progress func(percent uint32)) (Written, error) {
	w.image = image
	manifest := image.Manifest()
	manifest.Version = archive.Version
	root := index{Format: format, LockedUntil: w.lockUntil}
	var total, done int64
	for _, d := range manifest.Disks {
		total += d.Size
	}
	shown := int64(-1)
	for disk, d := range manifest.Disks {
		w.zerosUntil = 0
		pages := make([]ref, pagesIn(d.Size))
		for number := range pages {
			var err error
			pages[number], err = w.writePage(ctx, disk, d, int64(number)*pageBytes, func(offset int64) {
				if percent := (done + offset) / (total/100 + 1); percent != shown {
					shown = percent
					progress(uint32(percent))
				}
			})
			if err != nil {
				return Written{}, err
			}
		}
		root.Pages, done = append(root.Pages, pages), done+d.Size
	}
	outcome, err := image.Finish()
	if err != nil {
		return Written{}, err
	}
	w.entry.Time = manifest.Time.UTC().Truncate(time.Millisecond)
	root.Name, root.Marks, manifest.Lost = w.entry.Name(), outcome.Marks, outcome.Lost
	if root.Manifest, err = json.Marshal(manifest); err == nil {
		err = w.commit(ctx, root)
	}
	return Written{Entry: w.entry, Lost: outcome.Lost, Read: w.read, Stored: w.stored.Load()}, err
}

// Abandon deletes what a backup that has failed would leave for the next attempt.
func (w *Writer) Abandon(ctx context.Context) error {
	if err := w.repository.Store.Put(ctx, w.entry.abandonedPath(w.entry.Generation), nil, time.Time{}); err != nil {
		return err
	}
	_, err := w.repository.Maintain(ctx, w.entry.Series, time.Time{}, time.Time{})
	return err
}

// writePage stores the pieces of a disk from first on, and then their page.
func (w *Writer) writePage(ctx context.Context, disk int, d archive.Disk, first int64, progress func(offset int64)) (ref, error) {
	count := int((min(d.Size-first, pageBytes) + PieceBytes - 1) / PieceBytes)
	oldRef, old, unchanged, err := w.compare(ctx, disk, d, first, count)
	if err != nil {
		return ref{}, err
	}
	var now page
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(inFlight)
	for i := 0; i < count && groupCtx.Err() == nil; i++ {
		offset := first + int64(i)*PieceBytes
		size := min(PieceBytes, d.Size-offset)
		switch progress(offset); {
		case unchanged[i]: // this comes first, because the image has given the piece up, and may take a later hole there for its own
			now[i] = old[i]
		case offset+size <= w.zerosUntil:
		default:
			s := scratches.Get().(*scratch)
			s.plain = slices.Grow(s.plain[:0], int(size))[:size]
			if err := w.readPiece(disk, offset, s.plain); err != nil {
				_ = group.Wait() // the image's error says more
				return ref{}, err
			}
			group.Go(func() (err error) {
				defer scratches.Put(s)
				if device.IsBlank(s.plain) {
					return nil
				}
				now[i], err = w.storePiece(groupCtx, s, s.plain, old[i])
				return err
			})
		}
	}
	if err := group.Wait(); err != nil || ctx.Err() != nil || now == (page{}) {
		return ref{}, cmp.Or(err, context.Cause(ctx))
	}
	for _, entry := range now {
		if !entry.Base.isZeros() {
			w.entry.Bytes += PieceBytes
		}
	}
	data := now.bytes()
	hash, _ := w.repository.Keys[0].hash(data)
	return w.store(ctx, new(scratch), data, hash, oldRef)
}

// compare returns the parent's page at the same place, and which of its pieces need no read.
func (w *Writer) compare(ctx context.Context, disk int, d archive.Disk, first int64, count int) (ref, *page, []bool, error) {
	none := make([]bool, count)
	if w.parent == nil {
		return ref{}, new(page), none, nil
	}
	oldDisk := slices.IndexFunc(w.parent.manifest.Disks, func(old archive.Disk) bool { return old.Name == d.Name })
	if oldDisk < 0 || first >= w.parent.manifest.Disks[oldDisk].Size {
		return ref{}, new(page), none, nil
	}
	oldRef := w.parent.index.Pages[oldDisk][first/pageBytes]
	old, err := w.parent.readPage(ctx, oldRef)
	if isGone(err) {
		return ref{}, new(page), none, nil
	}
	if err != nil || w.parent.manifest.Disks[oldDisk].Size != d.Size {
		return oldRef, old, none, err
	}
	// Unchanged gives up what it reports, so it is asked only about runs of pieces that could be left as they are.
	unchanged := make([]bool, 0, count)
	for len(unchanged) < count {
		var fingerprints []uint64
		from := first + int64(len(unchanged))*PieceBytes
		for i := len(unchanged); i < count && w.inventory.hasPiece(old[i]) && !w.wasLost(d.Name, first+int64(i)*PieceBytes); i++ {
			fingerprints = append(fingerprints, old[i].Fingerprint)
		}
		run := []bool{false}
		if len(fingerprints) > 0 {
			if run, err = w.image.Unchanged(w.parent.index.Marks, disk, from, fingerprints); err != nil {
				return ref{}, nil, nil, err
			}
		}
		unchanged = append(unchanged, run...)
	}
	return oldRef, old, unchanged, nil
}

// wasLost reports whether the parent has zeros in a piece in place of data that no copy had.
func (w *Writer) wasLost(disk string, offset int64) bool {
	return slices.ContainsFunc(w.parent.manifest.Lost, func(l archive.Lost) bool { return l.Overlaps(disk, offset, PieceBytes) })
}

func (w *Writer) readPiece(disk int, offset int64, into []byte) error {
	for len(into) > 0 {
		n := int(min(max(0, w.zerosUntil-offset), int64(len(into))))
		if clear(into[:n]); n == 0 {
			passed, sparse, err := w.image.Next(disk, offset, into)
			switch {
			case err != nil:
				return err
			case sparse:
				w.zerosUntil = offset + int64(passed)
			default:
				n, w.read = passed, w.read+int64(passed)
			}
		}
		into, offset = into[n:], offset+int64(n)
	}
	return nil
}

// store returns where the content of an object is. old is what the parent has in its place. If that is the same but has gone
// missing, it is stored there again, which repairs the earlier backups too.
func (w *Writer) store(ctx context.Context, s *scratch, data []byte, hash [sha256.Size]byte, old ref) (ref, error) {
	key, store := w.repository.Keys[0], w.repository.Store
	r := ref{w.entry.Generation, hash}
	if r.Hash == old.Hash {
		r = old
	}
	isLeftOver := r.Generation == w.entry.Generation // if it is there, an interrupted attempt has stored it
	switch has := w.inventory.has(r); {
	case has && (!isLeftOver || w.lockUntil.IsZero()) || !w.isFirstUse(r):
		return r, nil
	case has:
		return r, w.lock(ctx, r)
	}
	sealed, err := key.seal(w.repository.zstd(), s, data)
	if err == nil {
		err = store.Add(ctx, r.in(w.entry.piecesFolder()), sealed, w.lockUntil)
	}
	if errors.Is(err, fs.ErrExist) { // another host's backup may need it, so it is replaced only if it is damaged
		own := &Backup{Entry: w.entry, store: store, coders: w.repository.zstd(), key: key}
		if _, err = own.read(ctx, new(scratch), r); isGone(err) {
			err = store.Put(ctx, r.in(w.entry.piecesFolder()), sealed, w.lockUntil)
		}
	}
	if err == nil && w.inventory.damaged[r.short()] {
		err = store.Remove(ctx, r.in(w.entry.damagedFolder()))
	}
	w.stored.Add(int64(len(sealed)))
	return r, err
}

func (w *Writer) lock(ctx context.Context, r ref) error {
	return w.repository.Store.Lock(ctx, r.in(w.entry.piecesFolder()), w.lockUntil)
}

// commit stores the index, and withdraws it unless it is the only one of the newest generation.
func (w *Writer) commit(ctx context.Context, root index) error {
	r := w.repository
	text, err := json.Marshal(root)
	if err != nil {
		return err
	}
	sealed, err := r.Keys[0].seal(r.zstd(), new(scratch), text)
	if err == nil {
		err = w.checkNewest(ctx, false) // a locked index could not be withdrawn
	}
	if err != nil {
		return err
	}
	var lockUntil time.Time
	if r.Lock > 0 {
		lockUntil = w.entry.Time.Add(r.Lock)
	}
	w.stored.Add(int64(len(sealed)))
	if err := r.Store.Put(ctx, w.entry.path(), sealed, lockUntil); err != nil {
		return err
	}
	if err = w.checkNewest(ctx, true); errors.Is(err, ErrOvertaken) {
		_ = r.Store.Remove(ctx, w.entry.path()) // or Maintain reports what it lacks
	}
	return err
}

func (w *Writer) checkNewest(ctx context.Context, stored bool) error {
	l, err := w.repository.listSeries(ctx, w.entry.Series)
	isRival := func(e Entry) bool { return e.Generation >= w.entry.Generation && e != w.entry }
	wasSwept := func(generation uint32) bool { // a rival's index may have been deleted since; after its own, this is no sign of one
		return generation > w.entry.Generation || generation == w.entry.Generation && !stored
	}
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(l.backups, isRival) || l.isAbandoned(w.entry.Generation) || slices.ContainsFunc(l.swept, wasSwept):
		return ErrOvertaken
	case stored && !slices.Contains(l.backups, w.entry), w.parent != nil && !slices.Contains(l.backups, w.parent.Entry):
		return errors.New("a backup has vanished from the destination meanwhile")
	}
	return nil
}
