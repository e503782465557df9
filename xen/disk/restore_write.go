package disk

import (
	"context"
	"errors"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
)

// restoreCloneBytes is how much is reflinked at once. The kernel cannot interrupt that.
const restoreCloneBytes = 16 << 20

// stageWriter writes a stage to the disks of a closed copy.
type stageWriter struct {
	stage, disks device.Device
	progress     func(done, total int64) // may be nil
	buffer       []byte
	unsynced     int
}

func (p Place) writeBackup(ctx context.Context, path string, progress func(done, total int64)) (err error) {
	stage, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return err
	}
	defer stage.Close() // it was only read
	if err := p.voidChanges(); err != nil {
		return err
	}
	var c Copy
	if err := c.openData(p); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.data.Close()) }()
	if err := c.data.Sync(); err != nil { // file systems have been known to call fresh data a hole
		return err
	}
	w := stageWriter{stage: stage, disks: c.data, progress: progress, buffer: make([]byte, 1<<20)}
	for _, part := range p.Parts {
		if err := w.writePart(ctx, part, p.Disks[part.Disk].Thin); err != nil {
			return err
		}
	}
	return c.data.Sync()
}

// writePart reflinks the stage's data where it can. It never reflinks a hole, which would free space that the disk has reserved.
func (w *stageWriter) writePart(ctx context.Context, part layout.Part, thin bool) error {
	end := min(part.At+part.Size, w.stage.Size()) // the disks may have grown since
	var dataAt, holeAt int64                      // the stage's next run of data
	for at := part.At; at < end && ctx.Err() == nil; {
		if at >= holeAt {
			dataAt = min(device.NextData(w.stage, at), end)
			holeAt = device.NextHole(w.stage, dataAt)
			if holeAt == dataAt || holeAt > end {
				holeAt = end
			}
		}
		var err error
		if at < dataAt {
			at, err = w.copy(min(device.NextData(w.disks, at), dataAt), dataAt, thin)
		} else {
			at, err = w.clone(at, holeAt, thin)
		}
		if err != nil {
			return err
		}
		if w.progress != nil {
			w.progress(at, w.stage.Size())
		}
	}
	return ctx.Err()
}

// clone is like copy, with a reflink if that is possible.
func (w *stageWriter) clone(at, end int64, thin bool) (next int64, err error) {
	size := min(restoreCloneBytes, end-at)
	if err := device.Clone(w.disks, w.stage, at, at, size); !errors.Is(err, errors.ErrUnsupported) {
		return at + size, err
	}
	return w.copy(at, end, thin)
}

// copy writes the first piece of a range, and returns where the next one begins.
func (w *stageWriter) copy(at, end int64, thin bool) (next int64, err error) {
	b := w.buffer[:min(int64(len(w.buffer)), end-at)]
	if _, err := w.stage.ReadAt(b, at); err != nil || len(b) == 0 {
		return at, err
	}
	if thin && device.IsBlank(b) {
		err = device.Discard(w.disks, at, int64(len(b)))
	} else {
		_, err = w.disks.WriteAt(b, at)
	}
	if w.unsynced += len(b); err == nil && w.unsynced >= restoreSyncBytes {
		w.unsynced, err = 0, w.disks.Sync()
	}
	return at + int64(len(b)), err
}
