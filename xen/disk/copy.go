// Package disk keeps a copy of a VM's disk on this host. The engine decides what happens to it; here it does.
//
//	Copy ── the guest's own bytes, as they are ──► data    a raw device or a file
//	  ├──── which extents may differ ────────────► marks   beside it (package intentlog)
//	  └──── a sum for each block ────────────────► sums    beside it (package sums)
//
// The data lie on the device as the guest wrote them. So the device alone is the guest's disk, and the guest finds it
// again when Holdfast is gone.
//
// After a loss of power, extents in the write intent may hold anything that was written since they were equal on both
// copies. So their sums are only hints then, unless they were secured. All others are as they were when they were taken out of
// the intent, data and sums. A crash of the program alone spares the sums: see Place.ReplayChecksums.
package disk

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// Sector is the unit in which guests and the engine count.
const Sector = 512

// ErrWrong is wrapped when the device returned something else than was written there.
var ErrWrong = errors.New("the device returned wrong data")

// Copy is an open copy. Its methods may be called from several goroutines; only the engine knows what may happen at once.
type Copy struct {
	data      device.Device
	intentLog *intentlog.Log
	sums      *checksums
	head      intentlog.Head
	lost      bool
	thin      []layout.Part

	intentLogDevice  device.Device // below marks
	maybeUnallocated []layout.Part // see maybeUnallocatedParts
	outside          []layout.Part // see outsideParts
	scrub            *scrubProgress
	secured          securedExtents
	changedBeside    bool             // the opening has found other data or another history than the records describe
	noHints          bool             // its void checksums describe other data, or it has never had any
	paired           bool             // Place.Paired
	closedAs         *intentlog.State // in place of marks, during a visit to a closed copy
	cleared          atomic.Uint64    // rises after blocks have changed without getting a checksum, and before they are released

	durabilityCounter durabilityCounter
	flusher           flusher

	holes holes
	busy  busy

	unblinding, examining busy // of extents, not of blocks

	referee Referee // may be nil
	saver   *Saver
	judging busy // the blocks about which it is being asked; taken before busy

	mu    sync.Mutex
	blind model.Bitmap // extents whose sums count for nothing: those that the last loss of power found in the write intent
	some  bool         // there are any

	untouched  untouchedBlocks
	hinted     model.Bitmap // the extents that have got hints in this opening, until a resync reads them
	lastHole   byteRange    // see inHole
	unreadable []uint32     // see TakeUnreadable

	failed error // why something written may never be durable; nil: all of it can be
	// unreported are the failed syncs for which no flush of that disk has failed yet.
	unreported map[int]error
}

// Head returns what the copy is.
func (c *Copy) Head() intentlog.Head { return c.head }

// Lost reports whether the copy lacks something that it had called durable, and the pool does not count on it again yet.
func (c *Copy) Lost() bool { return c.lost }

// Trust has the pool count on the copy again.
func (c *Copy) Trust() {
	c.lost = false
	c.intentLog.Trust()
}

// IntentLog returns the records beside the copy.
func (c *Copy) IntentLog() *intentlog.Log { return c.intentLog }

// Marked returns the extents in the write intent.
func (c *Copy) Marked() model.Bitmap {
	if c.intentLog == nil {
		return c.closedAs.Marked
	}
	return c.intentLog.State().Marked
}

// span returns the blocks that so many bytes from a place on touch, and the bytes of all of them.
func (c *Copy) span(at int64, n int) (s span, begin, end int64) {
	s = span{at / sums.Block, (at + int64(n) - 1) / sums.Block}
	return s, s.first * sums.Block, min(c.head.Size, (s.last+1)*sums.Block)
}

// Read reads from a sector on.
func (c *Copy) Read(sector uint64, b []byte) error {
	s, _, _ := c.span(int64(sector)*Sector, len(b))
	c.judgeFirstUse(s)
	err := c.Peek(sector, b)
	if err == nil {
		c.touch(s)
	}
	return err
}

// Peek is Read for a caller that does not build on the data unless a checksum identifies it. That is no use of the blocks, so the other
// copy's version can still replace a doubtful one.
func (c *Copy) Peek(sector uint64, b []byte) error {
	err := c.get(sector, b, false)
	if errors.Is(err, errUnread) {
		s, _, _ := c.span(int64(sector)*Sector, len(b))
		c.noteUnreadable(s)
	}
	return err
}

// get does so. spare: it asks the device for no block of which it is known that it cannot read it, because each takes seconds.
func (c *Copy) get(sector uint64, b []byte, spare bool) error {
	at := int64(sector) * Sector
	s, begin, end := c.span(at, len(b))
	whole := b
	if begin != at || end != at+int64(len(b)) {
		whole = make([]byte, end-begin)
	}
	err := c.read(s, begin, whole, spare)
	if errors.Is(err, ErrWrong) { // or somebody is just writing there
		c.busy.take(s)
		err = c.read(s, begin, whole, spare)
		if d := (damage)(nil); errors.As(err, &d) {
			err = c.find(d, at, int64(len(b)))
		}
		c.busy.release(s)
	}
	if errors.Is(err, ErrWrong) && c.intentLog != nil {
		c.suspect(at, len(b))
	}
	if err == nil && &whole[0] != &b[0] {
		copy(b, whole[at-begin:])
	}
	return err
}

// damage is ErrWrong for some blocks, in their order.
type damage []damaged

type damaged struct {
	block  int64
	unread bool // the device cannot read it
}

// Error leaves out the position, which counts through all disks and so means nothing to an operator: see WrongAt.
func (d damage) Error() string     { return ErrWrong.Error() }
func (d damage) Is(err error) bool { return err == ErrWrong }

// span returns the blocks from the first one to the last.
func (d damage) span() span { return span{d[0].block, d[len(d)-1].block} }

// read reads whole blocks and compares them with their sums.
func (c *Copy) read(s span, begin int64, whole []byte, spare bool) error {
	if err := c.see(s); err != nil {
		return err
	}
	var unread []int64
	holes := c.holes.within(s)
	err := errSpared
	if !spare || !anyUnread(holes) {
		_, err = c.data.ReadAt(whole, begin)
	}
	if err != nil {
		if unread, err = c.readAround(s, whole, holes, err); err != nil {
			return fmt.Errorf("%w: %w", errUnread, err)
		}
	}
	var room [64]sums.Sum
	known := append(room[:0], make([]sums.Sum, s.last-s.first+1)...)
	if err := c.sums.Read(s.first, known); err != nil {
		return err
	}
	var found damage
	for i, sum := range known {
		block, data := s.first+int64(i), whole[i*sums.Block:min(len(whole), (i+1)*sums.Block)]
		if left := slices.Contains(unread, block); left || sum != 0 && sums.Of(data) != sum {
			found = append(found, damaged{block, left})
		}
	}
	if found != nil {
		return found
	}
	return nil
}

// suspect has extents copied anew when the copy is opened next, whatever becomes of them until then.
func (c *Copy) suspect(at int64, n int) {
	extent := int64(c.head.ExtentSectors) * Sector
	c.intentLog.Intend(uint32(at/extent), uint32((at+int64(n)-1)/extent), nil)
}

// Write writes from a sector on; durable: it returns when the device has it for good.
func (c *Copy) Write(sector uint64, b []byte, durable bool) error {
	return c.WriteSummed(sector, sums.Data{Bytes: b}, durable)
}

// ChecksumsCached reports whether a write of these sectors would find its checksums in memory, and need not wait for the log or for a
// read. It never waits for a device.
func (c *Copy) ChecksumsCached(sector uint64, count uint32) bool {
	s, _, _ := c.span(int64(sector)*Sector, int(count)*Sector)
	return c.sums.Cached(s.first, s.last) && !c.isSecured(s) && c.isExamined(s)
}

// WriteSummed is like Write, and keeps the sums that come with the bytes.
func (c *Copy) WriteSummed(sector uint64, d sums.Data, durable bool) error {
	at := int64(sector) * Sector
	c.judgeEdges(at, len(d.Bytes))
	s, _, _ := c.span(at, len(d.Bytes))
	if err := c.examine(s); err != nil {
		return err
	}
	c.busy.take(s)
	defer c.busy.release(s)
	return c.writeTaken(at, d, durable)
}

// writeTaken writes to blocks that the caller has taken.
func (c *Copy) writeTaken(at int64, d sums.Data, durable bool) error {
	b := d.Bytes
	s, begin, end := c.span(at, len(b))
	if err := errors.Join(c.beginWrite(s), c.see(s)); err != nil {
		return err
	}
	var room, digestRoom [64]sums.Sum
	digests := append(digestRoom[:0], make([]sums.Sum, s.last-s.first+1)...)
	fresh, err := c.summed(room[:0], digests, d, at, begin, end)
	if err != nil {
		return err
	}
	since, found := c.flusher.mark(), c.holes.within(s)
	c.sums.recent.beginChange(s)
	err = c.put(at/Sector, b, len(found) == 0)
	c.sums.changes.note(s)
	if err != nil || slices.Contains(fresh, 0) {
		c.cleared.Add(1)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write to the disk: %w", err), c.clearSums(s.first, int64(len(fresh))))
	}
	if err := c.sums.writeBoth(s.first, fresh, digests); err != nil || !durable && len(found) == 0 {
		return err
	}
	if err := c.syncRange(since, at, int64(len(b))); err != nil || len(found) == 0 {
		return err
	}
	return c.patch(found, at, int64(len(b)))
}

// summed returns the sums of the blocks from begin to end once d is written at a place among them. Of a block that it covers in part the rest is read.
// It fills in their digests.
func (c *Copy) summed(fresh, digests []sums.Sum, d sums.Data, at, begin, end int64) ([]sums.Sum, error) {
	if brought, ok := d.Brought(fresh, at); ok {
		for i, sum := range brought {
			digests[i] = digestOf(sum, d.Bytes[i*sums.Block:][:sums.Block])
		}
		return brought, nil
	}
	add := func(block []byte) {
		sum := sums.Of(block)
		digests[len(fresh)] = digestOf(sum, block)
		fresh = append(fresh, sum)
	}
	b := d.Bytes
	for block := begin; block < end; block += sums.Block {
		next := min(end, block+sums.Block)
		if at <= block && next <= at+int64(len(b)) {
			add(b[block-at : next-at])
			continue
		}
		rest := make([]byte, next-block)
		one := span{block / sums.Block, block / sums.Block}
		err := c.read(one, block, rest, false)
		if wrong := (damage)(nil); errors.As(err, &wrong) { // the rest stays as wrong as it is
			noted, err := c.note(wrong)
			if err != nil {
				return nil, err
			}
			fresh = append(fresh, noted[one.first].Sum)
			continue
		}
		if errors.Is(err, errUnread) {
			fresh = append(fresh, 0) // the device says it of the rest
			continue
		}
		if err != nil {
			return nil, err
		}
		copy(rest[max(0, at-block):], b[max(0, block-at):])
		add(rest)
	}
	return fresh, nil
}

// see voids the sums of blind extents that are about to be used.
func (c *Copy) see(s span) error {
	blocks := c.extentBlocks()
	for x := s.first / blocks; x <= s.last/blocks; x++ {
		if err := c.unblind(uint32(x), func() error { return c.voidSums(uint32(x)) }); err != nil {
			return err
		}
	}
	return nil
}

// unblind has write replace the sums of an extent, if that is blind. It may wait for the device, and so delays only users of this extent.
func (c *Copy) unblind(x uint32, write func() error) error {
	if !c.isBlind(x) {
		return nil
	}
	one := span{int64(x), int64(x)}
	c.unblinding.take(one)
	defer c.unblinding.release(one)
	if !c.isBlind(x) {
		return nil
	}
	if err := write(); err != nil {
		return err
	}
	c.sums.recent.noteSeen(x)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blind.Clear(x)
	return nil
}

func (c *Copy) isBlind(x uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.some && c.blind.Has(x)
}

// clearSums forgets what is known of some blocks, but for those that are known to be wrong.
func (c *Copy) clearSums(first, n int64) error {
	n = min(n, sums.Bytes(c.head.Size)/4-first)
	known := make([]sums.Sum, n)
	for block, hole := range c.holes.within(span{first, first + n - 1}) {
		known[block-first] = hole.Sum
	}
	return c.sums.Write(first, known)
}

// Close closes the copy. What was written is durable then, and the next one to open it knows that.
func (c *Copy) Close() error {
	err := errors.Join(c.sync(), c.sums.Sync())
	c.mu.Lock()
	failed, blind := c.failed, slices.Clone(c.blind) // extents still leave the write intent, and are not blind then
	c.mu.Unlock()
	if err == nil && failed == nil { // else sums would count of what is not there
		if err = c.intentLog.Rest(blind); err == nil {
			removeRecent(c.sums.recent.path)
			c.sums.changes.rest()
		}
		_ = c.SaveScrub() // else some of the scrub is repeated
	} else {
		device.Evict(c.data, 0, c.head.Size) // the kernel would go on showing what it could not write, and the next guest build on that
	}
	return errors.Join(err, c.Abandon())
}

// Abandon closes the copy as the end of this program would leave it.
func (c *Copy) Abandon() (err error) {
	if c.intentLog != nil {
		err = c.intentLog.Close()
	}
	if c.data != nil {
		err = errors.Join(err, c.data.Close())
	}
	if c.sums != nil {
		err = errors.Join(err, c.sums.Close())
	}
	return err
}
