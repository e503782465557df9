package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/xen/disk/snapstore"
)

// ReadAll reads every block of the open copy beside the guest. A read records a bad block, which is then repaired from another copy.
// ReadAll wraps disk.ErrWrong if that does not happen, unless the block is lost everywhere. It is not for the loop.
func (v *Volume) ReadAll(ctx context.Context, progress func(percent uint32)) error {
	r := &backgroundReader{v: v}
	var g geometry
	if err := v.node.Do(func() { r.open, g = v.copy.open, v.geometry }); err != nil || r.open == nil {
		return cmp.Or(err, errNotOpen)
	}
	from, size := newSalvager(r, g), g.head.Size
	from.abandoned = ctx.Done()
	buffer := make([]byte, min(size, snapstore.PieceBytes))
	for at, advanced := int64(0), time.Now(); at < size && ctx.Err() == nil; {
		n := min(size-at, snapstore.PieceBytes)
		err := r.read(func(snapstore.Reader) (err error) {
			if hole := from.SparseBytes(at, size-at); hole >= n {
				n = hole / n * n
			} else {
				_, err = from.ReadAt(buffer[:n], at)
			}
			return err
		})
		if err == nil {
			err = from.checkNoRepairIsDue(at, n)
		}
		switch {
		case err == nil:
			at, advanced = at+n, time.Now()
			progress(uint32(100 * at / size))
		case errors.Is(err, errNotOpen), errors.Is(err, errCopyReopens), time.Since(advanced) >= repairPatience:
			return err
		case !v.node.Sleep(time.Second):
			return err
		}
	}
	return context.Cause(ctx)
}

// checkNoRepairIsDue returns nil if the bad blocks of a range that has been read are all lost.
func (s *salvager) checkNoRepairIsDue(at, size int64) error {
	blocks, err := s.settle(at, size)
	if i := slices.IndexFunc(blocks, func(b badBlock) bool { return b.data != nil }); i >= 0 {
		return undecidedError(fmt.Sprintf("%s are not repaired yet", s.g.describeRange(blocks[i].at(), int64(len(blocks[i].data)))))
	}
	return err
}
