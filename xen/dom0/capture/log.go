package capture

import (
	"fmt"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// dirtyLog reads Xen's log of changed frames. Each reading copies a bit for every frame of the guest, 8 MiB for 256 GiB, while the count of
// the marked frames costs next to nothing.
//
// The count only grows until the log is cleaned, and grows with each new mark. It proves nothing else: backends keep writing while the guest
// is paused, and a mark that they make while a cleaning is preempted stays in the log without being counted.
type dirtyLog struct {
	xen    *hypercall.Xen
	domain hypercall.Domain
	bitmap *hypercall.Bitmap

	frames  []state.Frame // those of the bitmap, if listed
	listed  bool
	peeked  bool // the bitmap is from a peek, and the log has not been cleaned since
	counted int  // before that peek
}

// fit makes the bitmap as large as the memory map.
func (l *dirtyLog) fit(frames uint64) error {
	if l.bitmap != nil && l.bitmap.Len() == frames {
		return nil
	}
	larger, err := hypercall.NewBitmap(frames)
	if err != nil {
		return fmt.Errorf("domain %d: allocate its dirty page log: %w", l.domain, err)
	}
	err = l.close()
	l.bitmap, l.listed, l.peeked = larger, false, false
	return err
}

func (l *dirtyLog) close() error {
	if l.bitmap == nil {
		return nil
	}
	return l.bitmap.Free()
}

// count returns about how many frames the log of a stopped guest has.
func (l *dirtyLog) count() (int, error) { return l.xen.Peek(l.domain, nil) }

// clean reads the log and empties it.
func (l *dirtyLog) clean() error {
	l.listed, l.peeked = false, false
	return l.xen.Clean(l.domain, l.bitmap)
}

// peek reads the log, unless it has no new mark since the last peek. count is from just before.
func (l *dirtyLog) peek(count int) error {
	if l.peeked && count == l.counted {
		return nil
	}
	_, err := l.xen.Peek(l.domain, l.bitmap)
	l.listed, l.peeked, l.counted = false, err == nil, count
	return err
}

// appendWith appends the frames that were read and some others to list, each once. All are in rising order.
func (l *dirtyLog) appendWith(list, others []state.Frame) []state.Frame {
	if !l.listed {
		l.frames, l.listed = l.bitmap.Frames(l.frames[:0]), true
	}
	logged := l.frames
	for _, f := range others {
		for ; len(logged) > 0 && logged[0] <= f; logged = logged[1:] {
			list = append(list, logged[0])
		}
		if len(list) == 0 || list[len(list)-1] != f {
			list = append(list, f)
		}
	}
	return append(list, logged...)
}
