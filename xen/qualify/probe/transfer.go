package probe

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync/atomic"
)

const transferBlock = 16 << 10

// Transfer is one end of a TCP stream of a known byte sequence. No eight bytes of the sequence repeat, so the receiver notices a byte
// that is changed, lost or duplicated.
type Transfer struct {
	// Seed chooses the sequence.
	Seed uint64

	bytes   atomic.Int64
	stopped atomic.Bool
}

// Bytes returns how many were sent, or received and verified.
func (t *Transfer) Bytes() int64 { return t.bytes.Load() }

// Stop has Send return after its present block.
func (t *Transfer) Stop() { t.stopped.Store(true) }

// fill writes the block of the sequence that begins at the present offset.
func (t *Transfer) fill(block []byte) {
	word := t.Seed + uint64(t.Bytes())/8
	for i := 0; i < len(block); i, word = i+8, word+1 {
		binary.LittleEndian.PutUint64(block[i:], word*0x9e3779b97f4a7c15) // an odd factor maps different words to different values
	}
}

// Send writes the sequence until Stop or an error.
func (t *Transfer) Send(w io.Writer) error {
	for block := make([]byte, transferBlock); !t.stopped.Load(); t.bytes.Add(transferBlock) {
		t.fill(block)
		if _, err := w.Write(block); err != nil {
			return err
		}
	}
	return nil
}

// Receive verifies the sequence until the stream ends or fails, and returns an error only for wrong data. Whether all has arrived
// shows in Bytes.
func (t *Transfer) Receive(r io.Reader) error {
	got, want := make([]byte, transferBlock), make([]byte, transferBlock)
	for {
		n, err := io.ReadFull(r, got)
		if t.fill(want); !bytes.Equal(got[:n], want[:n]) {
			return fmt.Errorf("transfer %d has wrong data in the %d bytes from offset %d", t.Seed, n, t.Bytes())
		}
		if t.bytes.Add(int64(n)); err != nil {
			return nil
		}
	}
}

// openTransfer reads the seed with which a connection begins. It returns nil if the client has gone.
func (s *Probe) openTransfer(conn io.Reader) *Transfer {
	t := &Transfer{}
	if binary.Read(conn, binary.BigEndian, &t.Seed) != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transfers = append(s.transfers, t)
	return t
}

func (s *Probe) serveDownload(conn io.ReadWriter) {
	if t := s.openTransfer(conn); t != nil {
		go func() {
			_, _ = conn.Read(make([]byte, 1)) // an error stops it too
			t.Stop()
		}()
		_ = t.Send(conn) // the client notices what fails
	}
}

// StartDownloads serves DownloadPort alone, for a guest that has no CPU time to spare for the probe's checks.
func StartDownloads() error {
	s := &Probe{}
	return s.listen(DownloadPort, s.serveDownload)
}

func (s *Probe) serveUpload(conn io.ReadWriter) {
	if t := s.openTransfer(conn); t != nil {
		s.Fail(t.Receive(conn))
	}
}
