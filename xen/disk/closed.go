package disk

import (
	"errors"
	"fmt"
	"hash/crc64"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

var errLostData = errors.New("the copy has lost data that it had stored")

// Closed reads a copy that is not open, and verifies its checksums. It writes to no disk and locks nothing, so its user has to stop
// when the copy is opened.
type Closed struct {
	// Suspect, if it is set, is called for each extent of a read that has failed.
	Suspect func(extent uint32)

	place  Place
	head   intentlog.Head
	stamps []stamp
	data   device.Device
	sums   *sums.Sums

	changes *changeTable

	extent     int64        // bytes
	unreliable model.Bitmap // extents whose checksums do not count
	marked     model.Bitmap
	bad        map[int64]hole
	hasDigests bool // see dropDigests
}

// OpenClosed opens a closed copy for reading. After a crash it first calls ReplayChecksums.
func OpenClosed(p Place) (*Closed, error) { return openClosed(p, true) }

// OpenOutdated is OpenClosed for a caller who can recognize the data that it wants. The copy may have lost writes, or missed a growth.
func OpenOutdated(p Place) (*Closed, error) { return openClosed(p, false) }

// Size returns the size of a copy in bytes.
func (c *Closed) Size() int64 { return c.head.Size }

func openClosed(p Place, current bool) (*Closed, error) {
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
	if !current {
		p = p.sizedAs(&head)
	}
	if current && head.Size != layout.Size(p.Parts) {
		return nil, errGrowing
	}
	if current && state.Lost {
		return nil, errLostData
	}
	c := &Closed{place: p, stamps: p.stamps(), extent: int64(head.ExtentSectors) * Sector, unreliable: unreliableExtents(&state)}
	var listed holes
	if err := listed.load(p, &head, false); err != nil {
		return nil, err
	}
	c.head, c.marked, c.bad, c.hasDigests = head, state.Marked, listed.of, state.Opening != 0
	p.Disks = slices.Clone(p.Disks)
	for i := range p.Disks {
		if d := &p.Disks[i]; d.Path != "" {
			d.Path = p.path(d) // the other opener does not follow a renamed device
		}
	}
	table, err := p.openSums(&head, &state)
	if err != nil {
		return nil, err
	}
	p.Devices = readOnlyOpener{device.ReadOnly, p.devices()}
	disks, err := p.openDisks()
	if err != nil {
		return nil, errors.Join(err, table.Close())
	}
	c.data, c.sums, c.changes = join(p.Parts, disks), table, c.place.readChanges(&head, state.Opening)
	return c, nil
}

// readOnlyOpener is device.ReadOnly on the devices of a copy, which need not be the system's.
type readOnlyOpener struct {
	device.Opener
	files *claim.Access
}

func (o readOnlyOpener) Open(path string, size int64) (device.Device, error) {
	return o.files.OpenReadOnly(path, size)
}

// ReadAt reads from the beginning of a block on. ErrWrong is wrapped if a block does not match its checksum.
func (c *Closed) ReadAt(b []byte, at int64) (int, error) {
	err := c.read(b, at)
	if err == nil {
		return len(b), nil
	}
	for x := at / c.extent; c.Suspect != nil && x*c.extent < min(c.head.Size, at+int64(len(b))); x++ {
		c.Suspect(uint32(x))
	}
	return 0, err
}

func (c *Closed) read(b []byte, at int64) error {
	whole, blocks := b, len(b)/sums.Block
	if len(b)%sums.Block != 0 && at+int64(len(b)) <= c.head.Size { // a disk may end within a block
		blocks++
		whole = make([]byte, min(int64(blocks)*sums.Block, c.head.Size-at))
		defer copy(b, whole)
	}
	if _, err := c.data.ReadAt(whole, at); err != nil {
		return fmt.Errorf("%w: %w", errUnread, err)
	}
	first, known := at/sums.Block, make([]sums.Sum, blocks)
	if err := c.sums.Read(first, known); err != nil {
		return err
	}
	c.correct(first, known)
	for i, sum := range known {
		if sum != 0 && sums.Of(whole[i*sums.Block:min(len(whole), (i+1)*sums.Block)]) != sum {
			return damage{{block: first + int64(i)}}
		}
	}
	return nil
}

// correct clears the stored checksums that a crash has voided. A block that is known to be bad stays so.
func (c *Closed) correct(first int64, known []sums.Sum) {
	for i := range known {
		number := first + int64(i)
		if one, bad := c.bad[number]; bad {
			known[i] = one.Sum
		} else if c.unreliable.Has(uint32(number * sums.Block / c.extent)) {
			known[i] = 0
		}
	}
}

// SumExtent returns the Verification.Sum of an extent.
func (c *Closed) SumExtent(x uint32) (uint64, error) {
	if x >= c.head.Extents {
		return 0, fmt.Errorf("the copy has no extent %d", x)
	}
	at := int64(x) * c.extent
	data := make([]byte, min(c.extent, c.head.Size-at))
	defer device.Evict(c.data, at, int64(len(data)))
	err := c.read(data, at)
	return crc64.Checksum(data, sumTable), err
}

// Marked returns the extents in the write intent.
func (c *Closed) Marked() model.Bitmap { return c.marked }

// Sparse is like Copy.Sparse.
func (c *Closed) Sparse(at, n int64) bool { return isSparse(c.data, c.sums, at, n) }

// SparseBytes is like Copy.SparseBytes.
func (c *Closed) SparseBytes(at, n int64) int64 { return SparseBytes(c.data, c.sums, at, n) }

// Unchanged reports whether nobody has written to the disks since they were opened.
func (c *Closed) Unchanged() bool {
	c.place.syncDisks()
	return slices.Equal(c.place.stamps(), c.stamps)
}

// Close closes the disks.
func (c *Closed) Close() error { return errors.Join(c.data.Close(), c.sums.Close(), c.changes.close()) }

// PeekBlock is like Copy.PeekBlocks for one block. It returns nil if that is bad or does not exist.
func (c *Closed) PeekBlock(number int64) ([]byte, error) {
	if number < 0 || number > (c.head.Size-1)/sums.Block {
		return nil, nil
	}
	data := make([]byte, min(sums.Block, c.head.Size-number*sums.Block))
	switch _, err := c.ReadAt(data, number*sums.Block); {
	case err == nil:
		return data, nil
	case errors.Is(err, ErrWrong), hasBadSector(c.data, c.head.Size, number):
		return nil, nil
	default:
		return nil, err
	}
}
