package disk

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/cespare/xxhash/v2"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// A checksum detects damage, but does not identify data: all versions of a block that ends in its own CRC-32C have the same one, and
// ext4 and PostgreSQL write such blocks. So a block also has a digest, which decides whether an outdated copy or a snapshot may repair it.

// digestsFile has the format of sumsFile.
const digestsFile = "digests"

// digestTag is the part of a digest that repeats the checksum. It voids a digest that was stored without its checksum.
const digestTag = 0xff

// digestOf returns the digest of a block that has a checksum.
func digestOf(sum sums.Sum, block []byte) sums.Sum {
	return sums.Sum(xxhash.Sum64(block))&^digestTag | sum&digestTag
}

// belongsTo reports whether a digest was made for a block with a checksum.
func belongsTo(digest, sum sums.Sum) bool {
	return digest != 0 && sum != 0 && digest&digestTag == sum&digestTag
}

// checksums has the checksums and the digests of a copy, and its table of changes.
type checksums struct {
	*sums.Sums
	blank   *sums.BlankMap // that of Sums, or nil
	digests *sums.Sums
	changes *changeTable
	recent  recentSums
}

// openChecksums is for a copy that stays closed, and whose last opening is given.
func (p Place) openChecksums(head *intentlog.Head, opening uint64) (*checksums, error) {
	return p.openChecksumsWith(head, opening, func(device.Device) (*sums.BlankMap, error) { return p.openBlankMap(p.devices().Open, opening) })
}

// takeChecksums is for a copy that is being opened.
func (p Place) takeChecksums(head *intentlog.Head, lastOpening uint64) (*checksums, error) {
	return p.openChecksumsWith(head, lastOpening, func(table device.Device) (*sums.BlankMap, error) {
		return p.takeBlankMap(table, head, lastOpening), nil
	})
}

func (p Place) openChecksumsWith(head *intentlog.Head, opening uint64, blankMapOf func(table device.Device) (*sums.BlankMap, error)) (*checksums, error) {
	size := head.Size
	file, err := p.beside(sumsFile, sums.Bytes(size))
	if err != nil {
		return nil, err
	}
	digests, err := p.beside(digestsFile, sums.Bytes(size))
	if err != nil { // a copy of an earlier release must also open on a full file system
		digests, err = nullDevice(sums.Bytes(size)), p.devices().Remove(filepath.Join(p.Folder, digestsFile))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	blank, err := blankMapOf(file)
	if err != nil {
		return nil, errors.Join(err, file.Close(), digests.Close())
	}
	t := &checksums{Sums: p.sumsOn(file, blank), blank: blank, digests: p.tableOn(digests)}
	if t.changes, err = p.openChanges(head, opening); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

// tableOn returns the checksums or digests in a file. They have to be closed.
func (p Place) tableOn(file device.Device) *sums.Sums {
	if p.Cache == nil {
		return sums.New(file)
	}
	return p.Cache.Open(file)
}

// Write replaces checksums whose data is not at hand, and clears their digests.
func (t *checksums) Write(first int64, known []sums.Sum) error {
	return t.writeBoth(first, known, make([]sums.Sum, len(known)))
}

func (t *checksums) writeBoth(first int64, known, digests []sums.Sum) error {
	defer t.recent.record(first, known, digests)
	return errors.Join(t.Sums.Write(first, known), t.digests.Write(first, digests))
}

// writeBlock stores the checksum and the digest of a block's data.
func (t *checksums) writeBlock(number int64, data []byte) error {
	sum := sums.Of(data)
	return t.writeBoth(number, []sums.Sum{sum}, []sums.Sum{digestOf(sum, data)})
}

func (t *checksums) readBoth(s span) (known, digests []sums.Sum, err error) {
	known, digests = make([]sums.Sum, s.last-s.first+1), make([]sums.Sum, s.last-s.first+1)
	return known, digests, errors.Join(t.Read(s.first, known), t.digests.Read(s.first, digests))
}

// Cached reports whether a write of the blocks from first to last needs no I/O for its checksums.
func (t *checksums) Cached(first, last int64) bool {
	entries := 1 + int(last-first+1) // one before the data, and one for each block
	return t.Sums.Cached(first, last) && t.digests.Cached(first, last) && t.changes.cached(first, last) && t.recent.hasRoom(entries)
}

func (t *checksums) writeOut() error { return t.flush((*sums.Sums).WriteOut) }

func (t *checksums) Sync() error { return t.synced(t.flush((*sums.Sums).Sync)) }

// flush leaves the table of changes alone if the others fail. Their extents count as changed then, and the table need not be voided.
func (t *checksums) flush(how func(*sums.Sums) error) error {
	if err := errors.Join(how(t.Sums), how(t.digests)); err != nil {
		return err
	}
	return t.changes.flush(how)
}

func (t *checksums) Compact(first, n int64) error {
	return t.synced(errors.Join(t.Sums.Compact(first, n), t.digests.Compact(first, n)))
}

// synced follows whatever syncs the tables' files, and returns its error.
func (t *checksums) synced(err error) error {
	if err != nil && !errors.Is(err, fs.ErrClosed) { // the kernel may have dropped checksums that have left the ring
		t.recent.void()
	}
	return err
}

func (t *checksums) Close() error {
	t.recent.close()
	return errors.Join(t.Sums.Close(), t.digests.Close(), t.changes.close())
}

// storeDigests gives the intact blocks of an extent that was read the digests that they lack. Doubtful ones keep their hints.
func (c *Copy) storeDigests(r *extentRead) error {
	c.busy.take(r.blocks)
	defer c.busy.release(r.blocks)
	known, digests, err := c.sums.readBoth(r.blocks)
	for i := 0; i < len(known) && err == nil; i++ {
		number, data := r.blocks.first+int64(i), r.block(i)
		if contradictsHint(known[i], digests[i], data) {
			r.hinted = true
			continue
		}
		if known[i] == 0 || digests[i] == digestOf(known[i], data) || sums.Of(data) != known[i] {
			continue
		}
		if belongsTo(digests[i], known[i]) { // the guest may have written another version since the read
			data = c.blockBuffer(number)
			if c.read(span{number, number}, number*sums.Block, data, true) != nil {
				continue
			}
		}
		err = c.sums.writeBoth(number, known[i:i+1], []sums.Sum{digestOf(known[i], data)})
	}
	return err
}
