package checkpoint

import "slices"

// Epochs overlap when a guest is captured while its last checkpoint is unacknowledged. The engine decides that, and the Source tells it
// after each capture whether it could. The pages are encoded before the next capture begins, so only the encoded parts take memory twice.

// overlapShare divides the checkpoint limit for a checkpoint that the next one may overlap. Both together have to stay within the limit,
// so after a larger one the guest would be throttled much sooner.
const overlapShare = 8

// canOverlap reports whether the next capture may begin while a checkpoint of so many pages is unacknowledged.
func (c *copier) canOverlap(pages int) bool {
	return c.guest.Marks() > 1 && pages <= c.pageLimit(c.sender.Load())/overlapShare
}

// awaitReported waits until the loop is done with the last capture, and reports whether the instance still runs. The engine may ask
// for the next one in the very step that hears of the last, and a Guest.Captured that came after the next Guest.BeginEpoch would let
// disk writes into a checkpoint that knows nothing of them (R6).
func (c *copier) awaitReported() bool {
	if c.reported != nil {
		select {
		case <-c.reported:
		case <-c.ctx.Done():
		}
	}
	return c.ctx.Err() == nil
}

// maxReplies is how many of a NIC's replies a checkpoint may carry. A receiver refuses one with far more.
const maxReplies = 256

// joinReplies returns, by NIC, the newest of the earlier replies and all later ones. A twin may resume from a checkpoint although the
// replies of the one before, which it overlapped, were never released.
func joinReplies(earlier, later [][][]byte) [][][]byte {
	if len(earlier) != len(later) {
		return later
	}
	joined := make([][][]byte, len(later))
	for nic := range later {
		keep := min(len(earlier[nic]), max(maxReplies-len(later[nic]), 0))
		joined[nic] = slices.Concat(earlier[nic][len(earlier[nic])-keep:], later[nic])
	}
	return joined
}
