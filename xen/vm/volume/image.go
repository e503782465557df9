package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/view"
)

// Why an image is lost.
var (
	errGuestLeft   = errors.New("the VM has stopped, restarted or moved to another host")
	errCopyReopens = errors.New("the VM has left this host, or its copy here was reopened")
	errStarted     = errors.New("the VM was started")
)

// spillReserve is how much space an image leaves free beside the copies.
const spillReserve = 128 << 20

// Image is all disks of a VM as they were at one instant. A volume has at most one. The guest never waits for its reader: whatever
// is in the guest's way makes the image fail. Its methods are not for the loop.
type Image struct {
	backgroundReader
	parts   []layout.Part
	view    *view.View
	tracker *Tracker

	layoutHash   uint64
	forgotChange bool // see planted.DaemonForgetsChange

	salvager *salvager
	mu       sync.Mutex
	lost     []lostRange
}

// copyReader makes a copy an io.ReaderAt for whole sectors.
type copyReader struct{ *disk.Copy }

func (c copyReader) ReadAt(b []byte, at int64) (int, error) {
	return sectorReader(c.Read).ReadAt(b, at)
}

// sectorReader is an io.ReaderAt for whole sectors, on a copy's Read or Peek.
type sectorReader func(sector uint64, b []byte) error

func (read sectorReader) ReadAt(b []byte, at int64) (int, error) {
	if err := read(uint64(at)/disk.Sector, b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// ErrImageBusy is returned while the volume has another image.
var ErrImageBusy = errors.New("another backup of the VM is in progress")

// HasImage reports whether an image is in use.
func (v *Volume) HasImage() bool { return v.image != nil && v.image.view.Err() == nil }

// ImageUse returns when the image that is in use was taken, and last read. Both are zero if there is none.
func (v *Volume) ImageUse() (taken, read time.Time) {
	if !v.HasImage() {
		return taken, read
	}
	return v.image.view.Use()
}

// TakeImage returns an image of the disks of a running guest, or of a closed copy. It is not for the loop. spillLimit bounds the data
// that is kept because the guest overwrites it; 0 means half of the free space. atInstant runs in the loop, at the image's instant,
// and may refuse it.
func (v *Volume) TakeImage(ctx context.Context, spillLimit int64, atInstant func() error) (*Image, error) {
	var open *disk.Copy
	var baseline *disk.Baseline
	var g geometry
	if err := v.node.Do(func() {
		v.offline.backups++
		v.offline.endReading()
		open, baseline, g = v.copy.open, v.offline.baseline, v.geometry
	}); err != nil {
		return nil, err
	}
	defer v.node.Post(func() { v.offline.backups-- })
	image := &Image{backgroundReader: backgroundReader{v: v, open: open}, parts: g.parts, layoutHash: g.layoutHash()}
	cfg := view.Config{Size: g.head.Size, Folder: v.store.Folder(), Limit: spillLimit, Reserve: spillReserve, Timeout: v.imageDelay() / 2}
	var err error
	switch {
	case baseline != nil && v.halfWritten(baseline, g):
		err = errHalfWritten
	case baseline != nil:
		image.closed, err = v.openClosed(ctx, baseline)
		if err == nil {
			err = v.checkClosedDoubts(ctx, image.closed, &g)
		}
	case open == nil:
		err = errNotOpen
	}
	if err != nil {
		return nil, errors.Join(err, image.closeDisks())
	}
	image.salvager = newSalvager(&image.backgroundReader, g)
	cfg.Disk, cfg.Room = image.salvager, v.store.space.Room
	if free, err := device.Room(cfg.Folder); err == nil && spillLimit == 0 {
		cfg.Limit = max(free/2, 1)
	}
	if image.view, err = view.New(cfg); err != nil {
		return nil, errors.Join(err, image.closeDisks())
	}
	image.salvager.untouched, image.salvager.abandoned = image.view.Untouched, image.view.Failed()
	go image.freeWhenFailed()
	var refusal error
	if err := v.node.Do(func() {
		if v.copy.open != open || v.offline.baseline != baseline || !slices.Equal(v.parts, g.parts) {
			refusal = errCopyReopens
		} else if refusal = atInstant(); refusal == nil {
			refusal = v.install(image)
		}
	}); err != nil || refusal != nil {
		image.Close()
		if err != nil {
			return nil, err
		}
		return nil, refusal
	}
	return image, nil
}

var errHalfWritten = errors.New("a checkpoint or a restore has yet to be written to the disks: start the VM once")

// halfWritten reports whether a closed copy is known to show no single instant until it is opened again.
func (v *Volume) halfWritten(baseline *disk.Baseline, g geometry) bool {
	pending, _ := v.held.writes.Pending(baseline.Made) // it fails on a read-only file system, from which a backup must still work
	return pending || disk.HalfRestored(v.placeFor(g))
}

// openClosed opens the copy of a VM that is off, unless it was changed from dom0.
func (v *Volume) openClosed(ctx context.Context, baseline *disk.Baseline) (c *disk.Closed, err error) {
	o := v.opener
	var r role
	var stale bool
	if err := v.node.Do(func() { r, stale = v.role(), v.node.Engine().StaleWhileOff(v.env.ID) }); err != nil {
		return nil, err
	}
	if stale {
		return nil, fmt.Errorf("the copy on this host cannot be used: %w", errStaleWhileOff)
	}
	<-addJob(o.queue, func() {
		if err = o.admitClosed(&r); err != nil {
			return
		}
		if err = baseline.Poll(ctx, o.place); err == nil && baseline.Changed() {
			err = errEdited
		}
		if err == nil {
			place := o.place
			place.Disks = slices.Clone(place.Disks) // the opener changes them in place
			c, err = disk.OpenClosed(place)
		}
		if err == nil {
			c.Suspect = v.suspect
		}
	})
	return c, err
}

// install makes now the instant of an image. Later I/O waits for the writes in flight, which do not preserve what they overwrite.
func (v *Volume) install(image *Image) error {
	if v.HasImage() {
		return ErrImageBusy
	}
	v.image, image.tracker = image, image.track()
	v.io.drain()
	return nil
}

// imageDelay is the longest that an image may hold up a write. The engine would soon take the disk for failed.
func (v *Volume) imageDelay() time.Duration { return v.node.Settings().Mirror.IOTimeout / 4 }

// preserving returns an operation that saves the old data of a range for the image, if there is one, before it writes.
func (v *Volume) preserving(at, n int64, write func(*disk.Copy) error) func(*disk.Copy) error {
	if v.image == nil || !v.image.view.Needs(at, n) {
		return write
	}
	image := v.image.view
	late := time.AfterFunc(v.imageDelay(), func() { image.Fail(view.ErrSlow) }) // the time in the queue counts too
	return func(c *disk.Copy) error {
		image.Preserve(at, n)
		late.Stop()
		return write(c)
	}
}

// loseImage must precede every change of the copy that does not go through preserving.
func (v *Volume) loseImage(why error) {
	if v.image != nil {
		v.image.view.Fail(why)
		v.image = nil
	}
}

// loseLiveImage is loseImage for the image of a running guest.
func (v *Volume) loseLiveImage(why error) {
	if v.image != nil && v.image.closed == nil {
		v.loseImage(why)
	}
}

// freeWhenFailed gives back what a lost image holds at once, because its reader may be stuck.
func (i *Image) freeWhenFailed() {
	select {
	case <-i.view.Failed():
	case <-i.v.node.Context().Done():
	}
	i.v.env.Failed("close the backup's snapshot", errors.Join(i.view.Close(), i.closeDisks()))
}

func (r *backgroundReader) closeDisks() error {
	if r.closed == nil {
		return nil
	}
	return r.closed.Close()
}

// Next reads a part of a disk from an offset on, into b. It returns how many bytes it has passed; if sparse is set they are zeros,
// may be more than b has, and b is not used. A bad block comes from any host that has it, or else reads as zeros: see Lost.
// Each part can be read only once. The offset and the length of b must be multiples of view.Chunk.
func (i *Image) Next(index int, offset int64, b []byte) (n int, sparse bool, err error) {
	at, contiguous := layout.Place(i.parts, index, offset)
	size := min(contiguous, int64(len(b)))
	if size == 0 {
		return 0, false, fmt.Errorf("disk %d has no byte %d", index, offset)
	}
	err = i.access(func() (err error) {
		if hole := i.salvager.SparseBytes(at, contiguous) / size * size; hole > 0 && i.view.Untouched(at, hole) {
			size, sparse = hole, true
		} else if sparse = hole > 0 && i.view.Untouched(at, size); !sparse {
			_, err = i.view.ReadAt(b[:size], at)
		}
		return err
	})
	if err == nil && !sparse {
		err = i.mend(b[:size], at)
	}
	if failure := i.view.Err(); failure != nil {
		return 0, false, failure
	}
	if err != nil {
		return 0, false, err
	}
	i.view.Release(at, size)
	return int(size), sparse, nil
}

// Failed returns a channel that is closed when the image is lost.
func (i *Image) Failed() <-chan struct{} { return i.view.Failed() }

// Err returns why what was read so far does not show one instant, or nil.
func (i *Image) Err() error {
	if err := i.view.Err(); err != nil {
		return err
	}
	if i.closed != nil && !i.closed.Unchanged() {
		return errors.New("the disks were written to from dom0")
	}
	return nil
}

// Close ends the image.
func (i *Image) Close() { i.view.Fail(view.ErrClosed) }
