package volume

import (
	"cmp"
	"context"
	"errors"
	"time"

	"holdfast/xen/disk/snapstore"
)

// repairPatience is how long ReadAll waits for the repair of the bad blocks in one piece.
const repairPatience = 30 * time.Second

// ReadAll reads every block of the open copy beside the guest. A read records a bad block, which the engine then repairs from the other
// copy. ReadAll wraps disk.ErrWrong if that does not happen. It is not for the loop.
func (v *Volume) ReadAll(ctx context.Context, progress func(percent uint32)) error {
	r := backgroundReader{v: v}
	var size int64
	if err := v.node.Do(func() { r.open, size = v.copy.open, v.head.Size }); err != nil || r.open == nil {
		return cmp.Or(err, errNotOpen)
	}
	buffer := make([]byte, min(size, snapstore.PieceBytes))
	for at, advanced := int64(0), time.Now(); at < size && ctx.Err() == nil; {
		n := min(size-at, snapstore.PieceBytes)
		err := r.read(func(from snapstore.Reader) (err error) {
			if hole := from.SparseBytes(at, size-at); hole >= n {
				n = hole / n * n
			} else {
				_, err = from.ReadAt(buffer[:n], at)
			}
			return err
		})
		switch {
		case err == nil:
			at, advanced = at+n, time.Now()
			progress(uint32(100 * at / size))
		case errors.Is(err, errNotOpen), errors.Is(err, errCopyReopens), time.Since(advanced) >= repairPatience:
			return err
		case !v.node.Sleep(time.Second): // an unreadable block is repaired like a corrupt one
			return err
		}
	}
	return context.Cause(ctx)
}
