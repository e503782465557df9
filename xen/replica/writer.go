package replica

import (
	"io"
	"slices"
	"time"

	"holdfast/xen/buffer"
)

// batchBytes is up to what size several parts leave in one write. Each write costs a system call and wakes the other host.
const batchBytes = 128 << 10

// write sends the parts after the first sent ones as they come, until the connection has failed.
func (s *Sender) write(w *partWriter, sent uint64, failed chan error) error {
	var parts [][]byte
	for {
		s.mu.Lock()
		for s.ctx.Err() == nil && len(failed) == 0 && !s.due(sent) {
			s.changed.Wait()
		}
		if s.ctx.Err() != nil || len(failed) > 0 {
			s.mu.Unlock()
			return nil
		}
		if sent < s.confirmed {
			s.mu.Unlock()
			return ErrForgotten // it confirmed parts that it never got
		}
		parts = appendBatch(parts[:0], s.kept[sent-s.confirmed:])
		sent += uint64(len(parts))
		whole := kindOf(parts[len(parts)-1]) == partMessage // now: its buffer belongs to others once it is confirmed
		backlog := s.backlog(sent)
		s.mu.Unlock()
		if err := w.write(parts, backlog); err != nil {
			return err
		}
		if clear(parts); whole {
			s.sent()
		}
	}
}

// due reports whether the writer has something to do after the first sent parts. mu is held.
func (s *Sender) due(sent uint64) bool {
	if sent < s.confirmed {
		return true
	}
	backlog := s.backlog(sent)
	return backlog >= batchBytes || backlog > 0 && !s.corked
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
