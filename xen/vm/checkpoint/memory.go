package checkpoint

import (
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
)

// A VM's share of the host's checkpoint memory (package budget) is spent like this:
//
//	sending    the delta cache, and one checkpoint, whose encoded parts take the place of its copied pages
//	receiving  ½ checkpoints until they are in the twin, ½ disk writes held for their epoch; more writes go to files
//
// The throttle keeps a checkpoint near the smaller of the two hosts' limits. What the guest dirties beyond that, between two polls or
// while it suspends, is borrowed from the common reserve. If that is used up too, the cache is given up. Failing that, the checkpoint
// fails before any page is copied, and the twin is resynced.

// maxDefaultMemory caps the default, because a dom0 that balloons starts with all of the machine's memory and loses most of it to guests.
const maxDefaultMemory = 2 << 30

// DefaultMemory returns the default of the host's budget in bytes: a quarter of dom0's memory.
func DefaultMemory() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it fails only for a bad pointer
	return min(int64(info.Totalram)*int64(info.Unit)/4, maxDefaultMemory)
}

// MemoryAdvice ends every message about a checkpoint that did not fit.
const MemoryAdvice = "Raise checkpoints.memory-mib in " + node.ConfigFile + ", or give dom0 more memory"

// sendBuffers is the memory that one guest's source has reserved. It belongs to the VM's worker.
type sendBuffers struct {
	account  *budget.Account // nil until open
	reserved int64
	queued   int64 // what the sender may still keep of earlier pages when the next checkpoint is taken
	cache    int   // pages in the delta cache
	staged   int   // pages that copier.pages has room for
	consume  bool  // the checkpoint is too large to be held twice; see state.Pages.Consume
}

// open claims a share for the source, unless it has one.
func (b *sendBuffers) open(account *budget.Account) {
	if b.account == nil {
		b.account = account
		account.Open()
	}
}

// close gives the share up.
func (b *sendBuffers) close() {
	if b.account != nil {
		b.account.Release(b.reserved)
		b.account.Close()
		*b = sendBuffers{}
	}
}

// resize changes the reservation to bytes. Errors wrap replica.ErrTooLarge.
func (b *sendBuffers) resize(bytes int64) error {
	switch more := bytes - b.reserved; {
	case more < 0:
		b.account.Release(-more)
	case more > 0 && !b.account.Reserve(more):
		return fmt.Errorf("%w: it needs %d MiB", replica.ErrTooLarge, (bytes+1<<20-1)>>20)
	}
	b.reserved = bytes
	return nil
}

// hotPages returns how many pages may stay in the dirty log under a checkpoint limit. With more, every epoch would be cut short.
func hotPages(limit int) int { return limit - limit/nearShare - 1 }

// sharePerPage is what each page of the checkpoint limit takes: its part of a cache for hotPages, and its part of the room for a checkpoint.
const sharePerPage = replica.CachedPageBytes*(nearShare-1)/nearShare + replica.EncodedPageBytes*9/8 + 1

// pagesHeldTwice is how many pages of a checkpoint can be in memory both copied and encoded.
const pagesHeldTwice = 2 * state.KeptPages

// cachePages returns the size of the delta cache that the present share allows.
func (b *sendBuffers) cachePages() int { return max(hotPages(b.pagesWithinShare()), 0) }

// pagesWithinShare returns the largest checkpoint limit that the share pays for. Each page takes sharePerPage, and up to pagesHeldTwice
// of them are also held in encoded form.
func (b *sendBuffers) pagesWithinShare() int {
	share := b.account.Share() - replica.PartBytes - state.PartPages // for rounding the room up
	if pages := share / (sharePerPage + replica.EncodedPageBytes); pages < pagesHeldTwice {
		return int(pages)
	}
	return int((share - pagesHeldTwice*replica.EncodedPageBytes) / sharePerPage)
}

// pageLimit returns how many pages a checkpoint may have to stay within the share, with an eighth more room than it needs.
func (b *sendBuffers) pageLimit() int { return max(b.pagesWithinShare(), minPageLimit) }

// roomLimit returns for how many pages the source may keep room. It is above the limit, which a throttled guest overshoots a little.
func (b *sendBuffers) roomLimit() int { return wholeParts(b.pageLimit() * 9 / 8) }

// wholeParts rounds pages up to the unit in which state.Pages has room.
func wholeParts(pages int) int {
	return (pages + state.PartPages - 1) / state.PartPages * state.PartPages
}

// pageLimit returns how many pages a checkpoint may have to stay within the VM's share on both hosts.
func (c *copier) pageLimit(sender *replica.Sender) int {
	limit := c.buffers.pageLimit()
	if theirs, known := sender.Limit(); known {
		limit = min(limit, theirs)
	}
	return max(limit, minPageLimit)
}

// minPageLimit is about what an idle guest dirties merely by suspending. No throttle gets below that.
const minPageLimit = 128

// reserveWindow makes room for a round of the first copy: one batch of pages, and as many parts under way as the share allows.
func (c *copier) reserveWindow() error {
	b := &c.buffers
	window := min(max(b.account.Share()/replica.PartBytes-2, 1), replica.Window)
	c.pages, b.cache, b.staged = state.Pages{}, 0, state.PartPages
	if err := b.resize((window + 2) * replica.PartBytes); err != nil {
		return err
	}
	c.pages.Grow(state.PartPages)
	c.sender.Load().Resize(int(window), 0)
	return nil
}

// beginCheckpoint empties the pages, gives back what the present share no longer covers, and makes room for the next checkpoint
// while the guest still runs. full says that it completes the first copy.
func (c *copier) beginCheckpoint(full bool) {
	b, sender := &c.buffers, c.sender.Load()
	limit, expected := b.roomLimit(), max(c.pages.Len(), int(c.throttle.dirty.Load())+len(c.ahead.pending))
	if queued, confirmed := sender.Parts(); queued == confirmed {
		b.queued = 0
	}
	if full {
		expected += c.missing.Len()
	}
	c.pages.Reset()
	if b.staged = min(b.staged, c.pages.Room()); b.staged > limit {
		c.pages, b.staged = state.Pages{}, 0
	}
	b.cache = b.cachePages()
	sender.Resize(replica.Window, b.cache)
	// Without this room the checkpoint may still fit, so it is for stage to fail.
	if room := stagingRoom(b.staged, expected, limit); room > b.staged && b.resize(b.bytes(room, 0, 0)) == nil {
		b.staged = room
		c.pages.Prepare(room)
	}
	if c.hot.kept > 0 { // otherwise nearly every page has changed
		c.pages.Base = sender.Encoder()
	}
}

// stagingRoom returns for how many pages to have room, given the present room and the pages that a checkpoint is expected to have. The
// guest dirties more until it is suspended, so some room is spare. It grows in large steps, so that it rarely has to.
func stagingRoom(room, expected, limit int) int {
	if room >= expected+expected/8+minPageLimit {
		return room
	}
	return min(expected+expected/2+2*minPageLimit, limit)
}

// bytes returns the memory for the cache, for what is queued, for room for staged pages, and for encoding a checkpoint.
func (b *sendBuffers) bytes(staged, pages, other int) int64 {
	if b.consume {
		pages = min(pages, pagesHeldTwice)
	}
	return int64(b.cache)*replica.CachedPageBytes + b.queued + encodedBytes(wholeParts(staged)+pages, other)
}

// encodedBytes returns the memory for so many pages and other bytes, until they are confirmed.
func encodedBytes(pages, other int) int64 {
	return int64(pages)*replica.EncodedPageBytes + 2*int64(other)
}

// reserveCheckpoint makes room for a checkpoint of so many pages, and of other bytes besides.
func (c *copier) reserveCheckpoint(pages, other int) error {
	b := &c.buffers
	staged := max(b.staged, pages)
	b.consume = staged+pages > b.roomLimit()
	err := b.resize(b.bytes(staged, pages, other))
	if err != nil && b.cache > 0 { // whole pages cost less than a resync
		b.cache = 0
		c.sender.Load().Resize(replica.Window, 0)
		err = b.resize(b.bytes(staged, pages, other))
	}
	if err == nil {
		b.staged = staged
	}
	return err
}

// releaseBuffers gives back all memory of a source without a sender. It keeps its share.
func (c *copier) releaseBuffers() {
	if b := &c.buffers; b.account != nil {
		b.account.Release(b.reserved)
		b.account.Repay()
		c.pages, *b = state.Pages{}, sendBuffers{account: b.account}
	}
}

// otherBytes returns the size of what a checkpoint has besides pages.
func otherBytes(pages *state.Pages, m *state.Machine) int {
	const rangeBytes = 16
	n := len(pages.Absent)*rangeBytes + len(m.Context) + len(m.Devices) + len(m.Platform) + len(m.Transparent)
	for _, frames := range m.Said {
		for _, frame := range frames {
			n += len(frame)
		}
	}
	return n
}

// receiveMemory is the half of a VM's share that is for arriving checkpoints.
type receiveMemory struct{ *budget.Account }

func (m receiveMemory) Share() int64 { return m.Account.Share() / 2 }
