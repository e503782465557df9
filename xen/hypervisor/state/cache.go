package state

import (
	"bytes"
	"slices"
)

// deltaCache keeps pages as the receiver has them, as the bases of deltas. The zero value keeps none.
//
// While it has room it admits every page. Once it is full it admits only one miss in admitEvery, and evicts by CLOCK. A cache that
// admitted every miss would, for a guest that cycles through one page more than fits, evict each page just before it is needed.
// Recurring pages are always admitted and kept, because those that are not would be sent whole again although they have not changed.
type deltaCache struct {
	capacity int
	index    map[Frame]*cachedPage
	ring     []*cachedPage
	hand     int    // the next place in ring to be considered for eviction
	misses   int    // since the last admission to a full cache
	batch    uint64 // counts calls of claim
	// empty are the last ranges that were forgotten, and have had no entry since. Nearly every checkpoint repeats the same few.
	empty []Range
}

const (
	admitEvery = 8
	// maxBypass is how many times in a row a page that keeps changing whole is sent without a look at the cache.
	maxBypass = 16
	// mostEmpty bounds deltaCache.empty.
	mostEmpty = 8
)

// cachedPage is one frame's entry. Between two calls of claim it belongs to the goroutine that encodes the frame.
type cachedPage struct {
	frame      Frame
	content    *[PageBytes]byte // allocated at its first use, because most guests keep few pages busy
	place      int              // in the ring
	batch      uint64           // the last one that claimed it
	valid      bool             // the receiver has content
	referenced bool             // it has served as a base since the hand passed
	bypass     uint8            // times that the page is still to be sent whole, without being kept
	backoff    uint8            // what bypass becomes when the next delta is too large
}

// claim appends the entry of each frame to entries, or nil if the page is not to be kept. No entry is in there twice, so the
// pages can be encoded in parallel.
func (c *deltaCache) claim(entries []*cachedPage, frames []Frame, recurring bool) []*cachedPage {
	c.batch++
	for _, f := range frames {
		entry := c.index[f]
		switch {
		case entry == nil:
			entry = c.admit(f, recurring)
		case entry.batch == c.batch: // the receiver ends up with this later copy, and the entry with the earlier one
			c.remove(entry)
			entry = nil
		}
		if entry != nil {
			if entry.batch = c.batch; recurring {
				entry.referenced, entry.bypass, entry.backoff = true, 0, 0
			}
		}
		entries = append(entries, entry)
	}
	return entries
}

// equal returns what the receiver has of a frame if that equals page, and otherwise nil. Several goroutines may call it at once.
func (c *deltaCache) equal(f Frame, page []byte) *[PageBytes]byte {
	if entry := c.index[f]; entry != nil && entry.valid && bytes.Equal(entry.content[:], page) {
		return entry.content
	}
	return nil
}

// admit returns an empty entry for a frame that has none, or nil.
func (c *deltaCache) admit(f Frame, recurring bool) *cachedPage {
	if c.capacity == 0 || Shared(f) {
		return nil
	}
	c.empty = slices.DeleteFunc(c.empty, func(r Range) bool { return r.First <= f && f < r.End })
	if len(c.ring) < c.capacity {
		entry := &cachedPage{frame: f, place: len(c.ring)}
		c.ring, c.index[f] = append(c.ring, entry), entry
		return entry
	}
	if c.misses++; c.misses < admitEvery && !recurring {
		return nil
	}
	c.misses = 0
	entry := c.victim()
	if entry.batch == c.batch {
		return nil
	}
	delete(c.index, entry.frame)
	*entry = cachedPage{frame: f, content: entry.content, place: entry.place}
	c.index[f] = entry
	return entry
}

// victim returns the next entry that was of no use for a whole turn of the hand. The ring is not empty.
func (c *deltaCache) victim() *cachedPage {
	for {
		c.hand %= len(c.ring)
		entry := c.ring[c.hand]
		if c.hand++; !entry.referenced {
			return entry
		}
		entry.referenced = false
	}
}

func (c *deltaCache) remove(entry *cachedPage) {
	last := len(c.ring) - 1
	c.ring[last].place = entry.place
	c.ring[entry.place] = c.ring[last]
	c.ring[last], c.ring = nil, c.ring[:last]
	delete(c.index, entry.frame)
}

// forget has the frames of a range sent whole the next time: the twin gives up their content.
func (c *deltaCache) forget(r Range) {
	if slices.Contains(c.empty, r) {
		return
	}
	if c.empty = append(c.empty, r); len(c.empty) > mostEmpty {
		c.empty = slices.Delete(c.empty, 0, 1)
	}
	if r.End-r.First < Frame(len(c.ring)) {
		for f := r.First; f < r.End; f++ {
			if entry := c.index[f]; entry != nil {
				c.remove(entry)
			}
		}
		return
	}
	for i := len(c.ring) - 1; i >= 0; i-- {
		if entry := c.ring[i]; r.First <= entry.frame && entry.frame < r.End {
			c.remove(entry)
		}
	}
}

// resize changes the capacity, and evicts only what no longer fits.
func (c *deltaCache) resize(capacity int) {
	if c.capacity = max(capacity, 0); c.index != nil && len(c.ring) <= c.capacity {
		return
	}
	for len(c.ring) > c.capacity {
		c.remove(c.victim())
	}
	c.index = make(map[Frame]*cachedPage, len(c.ring)) // a map never gives memory back
	for _, entry := range c.ring {
		c.index[entry.frame] = entry
	}
}

// appendDelta appends the runs in which page differs from what the receiver has, if that is known and they are short. Otherwise it
// appends nothing, and the page has to be sent whole. Either way the entry is up to date afterwards.
func (e *cachedPage) appendDelta(b, page []byte) (_ []byte, ok bool) {
	if e.valid {
		if longer, fits := appendRuns(b, e.content[:], page); fits {
			applyRuns(e.content[:], longer[len(b):])
			e.referenced, e.backoff = true, 0
			return longer, true
		}
		e.bypass, e.backoff = e.backoff, min(max(2*e.backoff, 2), maxBypass)
	}
	if e.valid = e.bypass == 0; !e.valid {
		e.bypass--
		return b, false
	}
	if e.content == nil {
		e.content = new([PageBytes]byte)
	}
	copy(e.content[:], page)
	return b, false
}
