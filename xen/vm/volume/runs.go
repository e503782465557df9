package volume

import (
	"time"

	"holdfast/xen/disk"
)

// A resync and the scrub pass over holes in runs of extents; see engine/mirror/runs.go. Each extent of a run still gets all the checks
// that it would get alone. Only the messages and the operations are saved.

// runTime is after how long a run ends early, because the guest's writes to its extents may be waiting.
const runTime = 20 * time.Millisecond

// continueRun follows the work on the first extent of a run, which has begun at some time. It calls take for the next ones until that
// refuses one, and returns how many extents the run has then. most is the Run of the effect.
func continueRun(first, most uint32, began time.Time, take func(extent uint32) bool) uint32 {
	n := min(most, 1)
	for n < most && time.Since(began) < runTime && take(first+n) {
		n++
	}
	return n
}

// verifyRun verifies an extent, and if that is a hole, also those after it.
func verifyRun(c *disk.Copy, first, most uint32) (found disk.Verification, holes uint32, err error) {
	began := time.Now()
	found, isHole := c.VerifyHole(first)
	if !isHole {
		found, err = c.VerifyExtent(first)
		return found, 0, err
	}
	holes = continueRun(first, most, began, func(extent uint32) bool {
		next, isHole := c.VerifyHole(extent)
		found.Unconfirmed = found.Unconfirmed || next.Unconfirmed
		return isHole
	})
	return found, holes, nil
}

// confirmRun stores the checksums of an extent on which both copies agree, and those of the holes that follow it on both.
func confirmRun(c *disk.Copy, first, holes uint32, agreed uint64) error {
	err := c.ConfirmExtent(first, agreed)
	for i := uint32(1); i < holes && err == nil; i++ {
		_, err = c.ConfirmHole(first + i)
	}
	return err
}
