package volume

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/snapstore"
)

// Snapshots returns the files of this host's snapshots. Any goroutine may call it.
func (s *Store) Snapshots() *snapstore.Store { return s.snapshots }

func (s *Store) checkMounted() error {
	if s.cfg.Folder == "" {
		return errors.New("this host keeps no disks")
	}
	return s.Place("any").CheckMounted()
}

// burst is how long an open copy is read before the guest has it to itself for as long. A reflink locks the whole file, so without
// pauses each write in the guest's queue would wait for another one.
const burst = 10 * time.Millisecond

// backgroundReader reads a copy beside the guest. Its errors never reach the engine. It belongs to one goroutine.
type backgroundReader struct {
	v    *Volume
	open *disk.Copy
	// closed is the copy of a VM that is off. It is nil for one that runs, whose copy is read in order with the guest's I/O.
	closed *disk.Closed
	busy   time.Duration // since the last pause
}

func (r *backgroundReader) read(do func(snapstore.Reader) error) error {
	if r.closed != nil {
		return do(r.closed)
	}
	return r.paced(func(c *disk.Copy) error { return do(copyReader{c}) })
}

// access runs something that uses the copy, without pauses for the guest.
func (r *backgroundReader) access(do func() error) error {
	if r.closed != nil {
		return do()
	}
	return r.withOpen(func(*disk.Copy) error { return do() })
}

// paced is withOpen with pauses for the guest.
func (r *backgroundReader) paced(do func(*disk.Copy) error) error {
	if r.busy >= burst {
		r.v.node.Sleep(min(r.busy, time.Second))
		r.busy = 0
	}
	return r.withOpen(func(c *disk.Copy) error {
		began := time.Now()
		err := do(c)
		r.busy += time.Since(began)
		return err
	})
}

// withOpen uses the open copy, unless it has been closed since.
func (r *backgroundReader) withOpen(do func(*disk.Copy) error) error {
	var result <-chan error
	if err := r.v.node.Do(func() {
		result = r.v.startDetached(func(c *disk.Copy) error {
			if c != r.open {
				return errCopyReopens
			}
			return do(c)
		})
	}); err != nil {
		return err
	}
	return <-result
}

// checkDurable fails if the copy could not write something. A reflink shares what the medium has, and not the page cache.
func (r *backgroundReader) checkDurable() error {
	if r.closed != nil {
		return nil
	}
	return r.withOpen((*disk.Copy).CheckDurable)
}

// Fill implements snapstore.Source. It takes the disk as it is, and then replaces the chunks that have a bad block or have been
// preserved. One that is not preserved by then cannot have been overwritten.
func (i *Image) Fill(p *snapstore.Piece) error {
	at, contiguous := layout.Place(i.parts, p.Disk, p.Offset)
	if contiguous == 0 {
		return fmt.Errorf("disk %d has no byte %d", p.Disk, p.Offset)
	}
	p.Shorten(contiguous)
	var skipped bool
	err := i.read(func(snapstore.Reader) error {
		hole := i.salvager.SparseBytes(at, p.Rest)
		if skipped = i.view.Untouched(at, hole) && p.Skip(hole); skipped {
			return nil
		}
		return p.Take(i.salvager, at)
	})
	damaged := err == nil && p.SharesDamage()
	for in := int64(0); in < p.Size && err == nil && !skipped; in += snapstore.Chunk {
		if damaged || !i.view.Untouched(at+in, snapstore.Chunk) || i.salvager.unsettled(at+in, snapstore.Chunk) != nil {
			err = p.Replace(in, io.NewSectionReader(mendedView{i}, at+in, snapstore.Chunk))
		}
	}
	i.view.Release(at, p.Size)
	return cmp.Or(i.view.Err(), err)
}

// mendedView reads each part of an image once, with its bad blocks mended.
type mendedView struct{ image *Image }

func (m mendedView) ReadAt(b []byte, at int64) (int, error) {
	err := m.image.access(func() error {
		_, err := m.image.view.ReadAt(b, at)
		return err
	})
	if err == nil {
		err = m.image.mend(b, at)
	}
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// Finish implements snapstore.Source.
func (i *Image) Finish() error {
	err := i.checkDurable()
	return cmp.Or(i.Err(), err)
}

// Tracker returns the tracker that began at the image's instant.
func (i *Image) Tracker() *Tracker { return i.tracker }
