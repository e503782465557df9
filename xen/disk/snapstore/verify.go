package snapstore

import (
	"fmt"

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
			return fmt.Errorf("the block at byte %d is damaged on this host", p.Offset+in)
		}
	}
	return nil
}
