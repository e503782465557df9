package snapstore

import (
	"fmt"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/sums"
)

// verify compares what the target has with the piece's checksums. A reflink reads nothing, so damage would otherwise pass for data in
// a target that keeps no checksums.
func (p *Piece) verify() error {
	if len(p.sums) == 0 {
		return nil
	}
	if _, err := p.to.Data.ReadAt(p.buffer[:p.Size], p.at); err != nil {
		return err
	}
	for i, sum := range p.sums {
		if in := int64(i) * sums.Block; sum != 0 && sum != sums.Of(p.buffer[in:][:sums.Block]) {
			return fmt.Errorf("%s are damaged on this host", p.describe(in, sums.Block))
		}
	}
	return nil
}

// SharesDamage verifies a reflinked piece now, if it is to be verified at all, while its source can still replace its chunks.
func (p *Piece) SharesDamage() bool {
	if !p.mustVerify || !p.reflinked {
		return false
	}
	p.verified = p.verify() == nil
	return !p.verified
}

// String names the sectors of the piece.
func (p *Piece) String() string { return p.describe(0, p.Size) }

func (p *Piece) describe(in, size int64) string {
	return archive.DescribeRange(p.name, p.Offset+in, size)
}
