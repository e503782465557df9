package replica

import (
	"encoding/binary"
	"io"
	"slices"
	"time"

	"holdfast/xen/base/buffer"
)

// batchBytes is up to what size several parts leave in one write. Each write costs a system call and wakes the other host.
const batchBytes = 128 << 10

// write sends a flow's parts as they come, until the flow has ended.
func (t *transfer) write(f *flow) error {
	s := t.sender
	var parts [][]byte
	for {
		s.mu.Lock()
		for f.ctx.Err() == nil && t.next >= s.confirmed && !t.due(f) {
			s.changed.Wait()
		}
		if f.ctx.Err() != nil {
			s.mu.Unlock()
			return nil
		}
		if t.next < s.confirmed {
			s.mu.Unlock()
			return ErrForgotten // it confirmed parts that it never got
		}
		number, skips := t.next, t.next != f.after
		parts = t.assign(f, parts[:0])
		whole := kindOf(parts[len(parts)-1]) == partMessage // now: its buffer belongs to others once it is confirmed
		backlog := s.backlog(t.next)
		s.mu.Unlock()
		if skips {
			if _, err := f.conn.Write(skipTo(number)); err != nil {
				return err
			}
		}
		if err := f.writer.write(parts, backlog); err != nil {
			return err
		}
		clear(parts)
		for range t.written(f, whole) {
			s.sent()
		}
	}
}

// skipTo returns the partSkip that announces a part.
func skipTo(number uint64) []byte {
	return binary.LittleEndian.AppendUint64([]byte{1 + skipBytes, 0, 0, 0, byte(partSkip)}, number)
}

// due reports whether the next part is for a flow to write. mu is held.
func (t *transfer) due(f *flow) bool {
	s := t.sender
	backlog := s.backlog(t.next)
	switch {
	case backlog == 0:
		return false
	case t.suitsSecond():
		return f == t.second
	case f != t.first || t.spreading() && !t.nextIsOfOldest():
		return false
	}
	return backlog >= batchBytes || !s.corked || t.next < s.corkedAt
}

// assign appends the next parts to batch, and leaves them to a flow. mu is held.
func (t *transfer) assign(f *flow, batch [][]byte) [][]byte {
	s := t.sender
	waiting := s.kept[t.next-s.confirmed:]
	if f != t.first {
		waiting = waiting[:1]
	}
	if len(f.inFlight) == 0 {
		f.since = time.Now()
	}
	batch = appendBatch(batch, waiting)
	for _, part := range batch {
		f.inFlight, f.bytes = append(f.inFlight, flight{t.next, len(part)}), f.bytes+len(part)
		t.carried += int64(len(part))
		t.next++
	}
	f.after, f.writing = t.next, true
	t.dialSecond()
	if t.second != nil {
		s.changed.Broadcast() // the part after these may be for the other flow
	}
	return batch
}

// written notes the end of a write, which completed a checkpoint if whole. It returns how many checkpoints have left entirely with it.
func (t *transfer) written(f *flow, whole bool) (checkpoints int) {
	t.sender.mu.Lock()
	defer t.sender.mu.Unlock()
	if f.writing = false; whole {
		t.leaving++
	}
	if t.second == nil || !t.second.writing {
		checkpoints, t.leaving = t.leaving, 0
	}
	return checkpoints
}

// backlog returns the size of the parts after the first sent ones. It stops counting at batchBytes. mu is held.
func (s *Sender) backlog(sent uint64) (bytes int) {
	for i := sent - s.confirmed; i < uint64(len(s.kept)) && bytes < batchBytes; i++ {
		bytes += len(s.kept[i].data)
	}
	return bytes
}

// appendBatch appends the first of the waiting parts, and those that fit into one write with it, up to the end of a checkpoint.
func appendBatch(batch [][]byte, waiting []part) [][]byte {
	size := 0
	for i, p := range waiting {
		if size += len(p.data); i > 0 && size > batchBytes {
			break
		}
		if batch = append(batch, p.data); kindOf(p.data) == partMessage {
			break
		}
	}
	return batch
}

func kindOf(part []byte) partKind { return partKind(part[partHead-1]) }

// partWriter writes parts to one connection. The Sender keeps them uncompressed, so each connection decides anew.
type partWriter struct {
	conn     io.Writer
	compress bool // the receiver has said that it can decompress
	policy   compressionPolicy
}

// write writes a batch, behind which backlog bytes wait.
func (w *partWriter) write(parts [][]byte, backlog int) error {
	if len(parts) > 1 {
		b := buffer.Get(batchBytes)[:0]
		defer recycle(b)
		for _, part := range parts {
			b = append(b, part...)
		}
		return w.timedWrite(b)
	}
	part := parts[0]
	if w.compress && kindOf(part).hasPages() && len(part) > blockBytes && w.policy.wants(backlog) {
		return w.writeCompressed(part)
	}
	return w.timedWrite(part)
}

func (w *partWriter) writeCompressed(part []byte) error {
	b := append(buffer.Get(batchBytes + 4 + maxBlockBytes)[:0], part[:partHead]...)
	defer recycle(b)
	b[partHead-1] |= byte(compressedKind)
	var written int
	var took time.Duration
	for block := range slices.Chunk(part[partHead:], blockBytes) {
		if len(b) >= batchBytes {
			if err := w.timedWrite(b); err != nil {
				return err
			}
			written, b = written+len(b), b[:0]
		}
		began := time.Now()
		b = appendBlock(b, block)
		took += time.Since(began)
	}
	w.policy.compressed(len(part), written+len(b), took)
	return w.timedWrite(b)
}

func (w *partWriter) timedWrite(b []byte) error {
	began := time.Now()
	_, err := w.conn.Write(b)
	w.policy.wrote(len(b), time.Since(began))
	return err
}
