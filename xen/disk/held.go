package disk

import (
	"errors"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/intentlog"
)

// Held are writes of a guest whose memory this host keeps too: they wait until the checkpoint to which they belong is acknowledged (R6). They outlive the
// openings of the copy.
//
//	Hold ──► waiting ── Apply ──► due ── Settle ──► the copy
//	            │  └── Seal: durable in the journal, if the guest asked for that
//	            └── Discard
type Held struct {
	// Place is where the copy is.
	Place Place

	work    iolock.Mutex // taken by whoever touches copy or journal; before mu
	journal journal

	mu      sync.Mutex
	session int    // that of the newest writes; their numbers begin anew with each
	waiting []held // by their numbers
	due     []held // they belong on the copy, which has not taken them yet
	spill   spill
}

// held is one write.
type held struct {
	session int
	seq     model.Seq
	sector  uint64
	data    parcel
	discard uint32 // sectors to discard, in place of data
}

// Hold keeps a write until Apply or Discard. A later one may come first: the one before it waited for its write intent.
func (h *Held) Hold(seq model.Seq, sector uint64, data []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, err := h.spill.put(h.Place.Folder, data)
	if err == nil {
		h.waiting = slices.Insert(h.waiting, h.upTo(seq), held{session: h.session, seq: seq, sector: sector, data: p})
	}
	return err
}

// HoldDiscard is like Hold, for a guest's discard of count sectors.
func (h *Held) HoldDiscard(seq model.Seq, sector uint64, count uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting = slices.Insert(h.waiting, h.upTo(seq), held{session: h.session, seq: seq, sector: sector, discard: count})
}

// Discard drops what waits, and ends the session. What the journal has of it counts until the next Settle.
func (h *Held) Discard() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.waiting {
		h.spill.drop(w.data)
	}
	h.waiting = nil
	h.session++
}

// Apply has the writes up to last belong on the copy. Settle puts them there.
func (h *Held) Apply(last model.Seq) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.upTo(last)
	h.due = append(h.due, h.waiting[:n]...)
	h.waiting = append([]held(nil), h.waiting[n:]...)
}

// Extents returns the extents of a copy with writes that it has not taken yet.
func (h *Held) Extents(head intentlog.Head) model.Bitmap {
	h.mu.Lock()
	defer h.mu.Unlock()
	extents, sectors := model.NewBitmap(int(head.Extents)), uint64(head.ExtentSectors)
	for _, w := range slices.Concat(h.waiting, h.due) {
		end := w.sector + uint64(w.discard) + uint64(w.data.n)/Sector
		for x := w.sector / sectors; x*sectors < end && x < uint64(head.Extents); x++ {
			extents.Set(uint32(x))
		}
	}
	return extents
}

// upTo returns how many of those that wait come no later than last.
func (h *Held) upTo(last model.Seq) (n int) {
	for n = len(h.waiting); n > 0 && h.waiting[n-1].seq > last; n-- {
	}
	return n
}

// Seal makes durable what waits up to last, and everything before. The journal has it then, and the next Open finds it.
func (h *Held) Seal(c *Copy, last model.Seq) error {
	h.work.Lock()
	defer h.work.Unlock()
	if err := h.settle(c); err != nil {
		return err
	}
	if err := c.flushWritten(); err != nil { // also what the journal has from the last time
		return err
	}
	h.mu.Lock()
	writes, session := h.waiting[:h.upTo(last)], h.session
	h.mu.Unlock()
	if len(writes) == 0 {
		return nil
	}
	return h.journal.write(h.Place, c, writes, &h.spill, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.session == session
	})
}

// Settle puts on the copy what belongs there. Every operation on the copy needs it first. alone: what is written next does not belong to an epoch, so the
// journal must not bring back anything older.
func (h *Held) Settle(c *Copy, alone bool) error {
	if !alone && h.settled() {
		return nil
	}
	h.work.Lock()
	defer h.work.Unlock()
	if err := h.settle(c); err != nil || !alone {
		return err
	}
	return h.journal.retire(c)
}

func (h *Held) settled() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.due) == 0
}

func (h *Held) settle(c *Copy) error {
	for {
		h.mu.Lock()
		if len(h.due) == 0 {
			h.due = nil
			h.mu.Unlock()
			return nil
		}
		w := h.due[0]
		h.mu.Unlock()
		if !h.journal.has(&w) {
			if err := h.journal.retire(c); err != nil {
				return err
			}
		}
		if err := h.put(c, &w); err != nil {
			return err
		}
		h.mu.Lock()
		h.due = h.due[1:]
		h.spill.drop(w.data)
		h.mu.Unlock()
	}
}

func (h *Held) put(c *Copy, w *held) error {
	if w.discard > 0 {
		return c.Discard(w.sector, w.discard, false)
	}
	data, err := h.spill.get(w.data, nil)
	if err != nil {
		return err
	}
	return c.Write(w.sector, data, false)
}

// Replay puts on a copy that was just opened what an earlier life of the daemon has sealed. What this life did stays as it is.
func (h *Held) Replay(c *Copy) error {
	h.work.Lock()
	defer h.work.Unlock()
	return h.journal.replay(h.Place, c)
}

// Pending reports whether the closed copy that was made in a generation may lack writes that Replay and Settle would put on it.
func (h *Held) Pending(made model.Gen) (bool, error) {
	h.work.Lock()
	defer h.work.Unlock()
	if !h.settled() {
		return true, nil
	}
	return h.journal.pending(h.Place, made)
}

// LetGo closes files until the next Replay. All that is held stays so, and a file that has some of it stays open.
func (h *Held) LetGo() error {
	h.work.Lock()
	defer h.work.Unlock()
	return errors.Join(h.journal.letGo(), h.spill.letGo())
}

// Close forgets all that is held: the copy to which it belongs is closed, or gone. The journal stays for the next life.
func (h *Held) Close() error {
	h.Discard()
	h.work.Lock()
	defer h.work.Unlock()
	h.mu.Lock()
	for _, w := range h.due {
		h.spill.drop(w.data)
	}
	h.due = nil
	h.mu.Unlock()
	return errors.Join(h.journal.close(), h.spill.close())
}
