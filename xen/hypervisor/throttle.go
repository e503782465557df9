package hypervisor

import (
	"time"

	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// Throttler is a Source whose checkpoints can be kept small. Dirty, Pause and Unpause may be called from a second goroutine, beside the Source's own.
type Throttler interface {
	// Dirty returns how many pages the guest has changed since the last Changed or Take. They stay marked.
	Dirty() (int, error)
	// Pause keeps the guest's processors from running, without the guest's help. Unpause undoes one Pause, and so does Domain.Run.
	// A paused guest cannot answer Stop.
	Pause() error
	Unpause() error
	// TakeWithin is Take, but calls admit with the changed frames before it copies any. If admit fails, so does TakeWithin, with that error.
	// The frames then count as returned by Changed.
	TakeWithin(pages *state.Pages, admit func(changed []state.Frame) error) (state.Machine, error)
}

// DirtyMarker is a Source whose pages can be sent ahead of their checkpoint.
type DirtyMarker interface {
	// MarkDirty has the next Changed or Take include frames that Changed has returned before. Dirty need not count them.
	MarkDirty(frames []state.Frame)
}

// Meter is a Source whose guest faults on the pages that it writes to after their log was cleaned, and whose loss can be measured.
type Meter interface {
	// Usage returns for how long the guest's processors have run in all, faults included, and whether one of them has work to do. It does
	// not disturb the guest, and may be called from a second goroutine.
	Usage() (cpu time.Duration, runnable bool, err error)
	// KeepLog has each Take call keep with the number of pages in the log. If may is set and keep returns true, they stay there without
	// a further fault, and so Dirty counts them and the next Changed or Take has them again.
	KeepLog(keep func(pages int, may bool) bool)
}

// SetSource returns sets where a Source returns lists, which take 512 MiB for a guest of 256 GiB.
type SetSource interface {
	AllSet() *frameset.Set
	ChangedSet() (*frameset.Set, error)
}
