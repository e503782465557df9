package replica

import (
	"context"
	"errors"
	"sync"

	"holdfast/xen/hypervisor/state"
)

// ErrTooLarge is wrapped when a checkpoint does not fit into a host's memory for checkpoints.
var ErrTooLarge = errors.New("the checkpoint does not fit into the memory for checkpoints")

// Memory is where a Receiver gets the room for one guest's checkpoints. No method may wait.
type Memory interface {
	// Share returns how many bytes the guest can count on. Reserve may grant more.
	Share() int64
	Reserve(bytes int64) bool
	Release(bytes int64)
}

// A sender always sets askLimitBit in the copy number of its Hello, because a receiver of release efa71654 sends no limit otherwise. The
// receiver sends its limit in pages, marked by limitBit, before its first count of parts and whenever the limit changes.
//
// To agree on compression, the sender sets compressBit in the copy number, and the receiver answers with it in its limit.
//
// A second connection is agreed in the same way, with spreadBit. Only a receiver that has answered with it gets a Hello with secondBit, or a partSkip. It
// then also sends receipts: the number of a part that it has read and perhaps cannot take yet, marked by receiptBit without limitBit.
const (
	secondBit   = 1 << 60
	spreadBit   = 1 << 61
	receiptBit  = 1 << 62
	compressBit = 1 << 62
	askLimitBit = 1 << 63
	limitBit    = 1 << 63
)

// The most memory that pages take at a Sender.
const (
	// PartBytes is for one full part. Pooled buffers are up to an eighth larger than asked for.
	PartBytes = (partHead + state.MostBytes) * 9 / 8
	// EncodedPageBytes is for each page of a checkpoint until it is confirmed.
	EncodedPageBytes = PartBytes/state.PartPages + 1
	// CachedPageBytes is for each page that is remembered for delta encoding, with its index.
	CachedPageBytes = state.PageBytes + 96
	// CachePages is the size of that cache until Resize: 32 MiB.
	CachePages = 8192
)

// receivedBytes returns the most memory that a part takes at a Receiver, decoded. A page without content has 8 bytes on the wire and an index of 40.
// A pooled buffer is up to an eighth larger than the part.
func receivedBytes(size int64) int64 { return size + size/8 + min(5*size, 64<<10) + 256 }

// ledger is what one Receiver has reserved.
type ledger struct {
	mu       sync.Mutex
	reserved int64
	whole    int // checkpoints that are complete and not released
	closed   bool
	released chan struct{} // closed at the next release of one; nil if nobody waits
}

// limit returns how many pages a checkpoint should have at most.
func (r *Receiver) limit() uint64 {
	if r.Memory == nil {
		return 1<<31 - 1
	}
	return uint64(max(r.Memory.Share()*state.PartPages/receivedBytes(state.MostBytes), 1))
}

// mostWhole is how many complete checkpoints may wait for the twin while the next one arrives.
const mostWhole = 2

// reserve makes room for a part. Above the guest's share it first waits until earlier checkpoints of this guest are in the twin, which slows the sender
// to the twin's speed. It never waits for another guest.
func (r *Receiver) reserve(ctx context.Context, bytes int64) error {
	if r.Memory == nil {
		return nil
	}
	l := &r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.closed && ctx.Err() == nil && (l.whole > mostWhole || l.whole > 0 && l.reserved+bytes > r.Memory.Share()) {
		released := make(chan struct{})
		l.released = released
		l.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case l.closed:
		return ErrClosed
	case !r.Memory.Reserve(bytes):
		return ErrTooLarge
	}
	l.reserved += bytes
	return nil
}

// reserveEarly makes room for a part that has overtaken another, if that leaves room in the share for the one that is due. It never waits.
func (r *Receiver) reserveEarly(bytes int64) bool {
	if r.Memory == nil {
		return true
	}
	l := &r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.whole > mostWhole || l.reserved+bytes+receivedBytes(state.MostBytes) > r.Memory.Share() || !r.Memory.Reserve(bytes) {
		return false
	}
	l.reserved += bytes
	return true
}

// account notes that bytes are free again, and that the number of complete checkpoints has changed by whole.
func (r *Receiver) account(freed int64, whole int) {
	l := &r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Memory == nil || l.closed {
		return
	}
	r.Memory.Release(freed)
	l.reserved -= freed
	l.whole += whole
	l.wake()
}

func (l *ledger) wake() {
	if l.released != nil {
		close(l.released)
		l.released = nil
	}
}

// Close releases all memory, also that of complete checkpoints. The caller must drop those and the Receiver. It may be called beside Serve.
func (r *Receiver) Close() {
	l := &r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Memory != nil && !l.closed {
		r.Memory.Release(l.reserved)
	}
	l.closed = true
	l.wake()
}

// Release drops the checkpoint's pages and returns its memory. Nobody may use its Changes afterwards. Machine stays valid.
func (c *Checkpoint) Release() {
	for _, body := range c.bodies {
		recycle(body)
	}
	if c.from != nil {
		c.from.account(c.bytes, -1)
	}
	c.Changes, c.bodies, c.from = nil, nil, nil
}
