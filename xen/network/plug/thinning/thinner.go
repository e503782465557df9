package thinning

import (
	"encoding/binary"
	"log/slog"
)

// Thinner thins the ACKs on one NIC. Its methods accompany the commands of the NIC's plug, and are not safe for concurrent use.
// A nil Thinner does nothing.
type Thinner struct {
	kernel
	connections [slots]connection
	epochs      [][]burst // for each unreleased mark, oldest first
	// cannotInject says that a withheld ACK could not be delivered. No more are withheld then.
	cannotInject bool
}

// connection is what only the Thinner knows of a slot.
type connection struct{ download, upload growth }

// burst is what a download sends in one epoch. Its span is empty if all ACKs are to pass.
type burst struct {
	slot int
	key  uint64
	span span
}

// New starts to watch for new connections. NIC and queue are the indices of the NIC's end in dom0, and of the device whose queue is the
// plug. After an error, traffic flows as before.
func New(nic, queue int) (*Thinner, error) {
	t := &Thinner{}
	err := t.load(nic)
	if err == nil {
		err = t.attach(t.toGuest, nic)
	}
	if err == nil {
		err = t.attach(t.fromGuest, queue)
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

// Mark must come just before the plug's mark. It puts the withheld ACKs into the plug, and notes how far each download has got.
func (t *Thinner) Mark() {
	if t == nil {
		return
	}
	var bursts []burst
	for word := range t.changed {
		if t.changed[word].Load() == 0 {
			continue
		}
		var changed [8]byte
		binary.NativeEndian.PutUint64(changed[:], t.changed[word].Swap(0))
		for i, is := range changed {
			if index := 8*word + i; is != 0 {
				t.markUpload(index)
				bursts = append(bursts, t.markDownload(index))
			}
		}
	}
	t.epochs = append(t.epochs, bursts)
}

// Withholds reports whether an ACK waits for the next Mark.
func (t *Thinner) Withholds() bool {
	if t == nil {
		return false
	}
	for index := range t.mayHaveChanged {
		if t.slots[index].withheld.state.Load() != empty {
			return true
		}
	}
	return false
}

// Streamed returns how many bytes the guest's growing downloads have sent since the last Mark, whether they are thinned or not. It
// leaves out short replies, and streams that have reached their speed.
func (t *Thinner) Streamed() (bytes uint64) {
	if t == nil {
		return 0
	}
	for index := range t.mayHaveChanged {
		s, g := &t.slots[index].download, &t.connections[index].download
		sameConnection := g.key == s.key.Load() && s.opened.Load() == 0
		if sent := s.sent.Load() - g.position; sameConnection && g.growing() && g.bulk && sent >= g.mss {
			bytes += uint64(sent)
		}
	}
	return bytes
}

// mayHaveChanged yields the slots that the next Mark will look at, and their neighbours.
func (t *Thinner) mayHaveChanged(yield func(index int) bool) {
	for word := range t.changed {
		if t.changed[word].Load() == 0 {
			continue
		}
		for i := range 8 {
			if !yield(8*word + i) {
				return
			}
		}
	}
}

// follow brings g up to date with a stream's SYN, and reports whether both are about the same connection.
func (g *growth) follow(s *stream) bool {
	if s.opened.Swap(0) != 0 {
		*g = newGrowth(s.key.Load(), parseSYN(s.syn))
	}
	return g.key == s.key.Load()
}

func (t *Thinner) markUpload(index int) {
	s, g := &t.slots[index].upload, &t.connections[index].upload
	s.mode.Store(passAll)
	t.deliver(index)
	if !g.follow(s) {
		return
	}
	g.advance(s.acked.Load())
	if g.thinned() && !t.cannotInject {
		s.mode.Store(passFirst)
	}
}

// deliver puts a slot's withheld ACK into the plug, if it has one. It passes the program, for which it is a duplicate now.
func (t *Thinner) deliver(index int) {
	frame := t.slots[index].withheld.take()
	if frame == nil {
		return
	}
	if err := t.inject(frame); err != nil && !t.cannotInject {
		t.cannotInject = true
		slog.Warn("the ACKs of uploads to a guest are no longer thinned", "error", err)
	}
}

func (t *Thinner) markDownload(index int) burst {
	s, c := &t.slots[index].download, &t.connections[index]
	b := burst{slot: index, key: s.key.Load()}
	if !c.download.follow(s) {
		return b
	}
	if epoch := c.download.advance(s.sent.Load()); c.download.thinned() && epoch.length >= smallEpoch {
		b.span = epoch
		s.tail.Store(2 * c.segmentSize()) // a receiver acknowledges at least every second segment at once (RFC 9293)
	}
	return b
}

// segmentSize returns the most data that a segment of the download can have.
func (c *connection) segmentSize() uint32 {
	if c.upload.key == c.download.key && c.upload.mss != 0 {
		return min(c.download.mss, c.upload.mss)
	}
	return c.download.mss
}

// Release must come just before the plug's release. marks is how many the plug has until then, which may include older ones than this
// Thinner has seen, and excludes those that the plug has forgotten.
func (t *Thinner) Release(marks int) {
	if t == nil {
		return
	}
	for ; marks > 0 && len(t.epochs) >= marks; t.epochs = t.epochs[1:] {
		for _, b := range t.epochs[0] {
			if s := &t.slots[b.slot].download; s.key.Load() == b.key {
				s.release(b.span)
			}
		}
	}
}

// Pass must come before the plug lets everything pass, because no more marks will follow. It delivers the withheld ACKs, and ends the
// thinning of all present connections.
func (t *Thinner) Pass() {
	if t == nil {
		return
	}
	t.forget(t.deliver)
}

// Drop must come after the plug has dropped its packets. It is like Pass, but drops the withheld ACKs too.
func (t *Thinner) Drop() {
	if t == nil {
		return
	}
	t.forget(func(index int) { t.slots[index].withheld.take() })
}

func (t *Thinner) forget(takeWithheld func(index int)) {
	for index := range t.slots {
		s := &t.slots[index]
		s.download.release(span{})
		s.upload.mode.Store(passAll)
		takeWithheld(index)
	}
	t.connections, t.epochs = [slots]connection{}, nil
}

// Close stops the programs. Without Pass before it, the withheld ACKs are lost.
func (t *Thinner) Close() {
	if t != nil {
		t.close()
	}
}
