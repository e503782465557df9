package disk

import (
	"io/fs"
	"path/filepath"

	"holdfast/xen/disk/sums"
)

// A snapshot takes the digests along with the blocks, so that it can be repaired from data of another instant too.

// Digest returns that of a block which has a checksum.
func Digest(sum sums.Sum, block []byte) sums.Sum { return digestOf(sum, block) }

// NewBadBlock describes a block by its stored checksum and digest.
func NewBadBlock(number int64, sum, digest sums.Sum) BadBlock {
	one := newHole(sum, digest)
	return BadBlock{Number: number, Sum: one.Sum, Digest: one.Digest}
}

// Digests reads those of the blocks from first on.
func (c *Copy) Digests(first int64, into []sums.Sum) error { return c.sums.digests.Read(first, into) }

// Digests is like Copy.Digests, for a copy from OpenClosed. One of an earlier release has none.
func (c *Closed) Digests(first int64, into []sums.Sum) error {
	if !c.hasDigests {
		return fs.ErrNotExist
	}
	file, err := c.place.devices().OpenReadOnly(filepath.Join(c.place.Folder, digestsFile), sums.Bytes(c.head.Size))
	if err != nil {
		return err
	}
	defer file.Close() // it is only read
	err = sums.ReadFrom(file, first, into)
	for i := range into {
		if one, bad := c.bad[first+int64(i)]; bad && one.Written == 0 { // only the list keeps a bad block's digest when the copy is opened
			into[i] = one.Digest
		}
	}
	return err
}
