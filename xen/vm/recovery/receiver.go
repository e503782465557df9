package recovery

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"holdfast/engine/model"
	"holdfast/xen/member/link"
)

// Target is where Receive brings the entries of a stream. Its functions may block, which slows the sender down.
type Target struct {
	// From, To and VM are what each message must say.
	From, To model.NodeID
	VM       model.VMID
	// ExtentSectors is the size of an extent.
	ExtentSectors uint32
	// Admit returns when there is room for another entry. An error ends the connection.
	Admit func() error
	// Extent returns what the recovery copy has in an extent now, or nil if that cannot be read.
	Extent func(uint32) []byte
	// Deliver takes a message. Its data is a payload for Journal.Store.
	Deliver func(*model.Message)
}

// ReadHello returns the VM that a new connection is for.
func ReadHello(conn io.Reader) (model.VMID, error) {
	var b [2]byte
	_, err := io.ReadFull(conn, b[:])
	return model.VMID(binary.LittleEndian.Uint16(b[:])), err
}

// Receive serves a connection after ReadHello, until it fails.
func Receive(conn io.ReadWriter, t Target) error {
	receipts := &receiptWriter{conn: conn}
	for r := bufio.NewReaderSize(receipts, chunkBytes); ; {
		if err := t.Admit(); err != nil {
			return err
		}
		m, err := t.readFrame(r)
		if err != nil {
			return err
		}
		offered := m.Kind == model.MsgShipExtent && m.Data[0] == encodingDigest
		if offered && !t.resolve(m) {
			receipts.add(receiptWanted, 0)
		} else {
			receipts.add(receiptArrived, t.sectors(m))
			t.Deliver(m)
		}
		if offered { // reading many extents takes longer than the sender waits
			if err := receipts.flush(); err != nil {
				return err
			}
		}
	}
}

func (t *Target) sectors(m *model.Message) uint32 {
	if m.Kind == model.MsgShipExtent {
		return t.ExtentSectors
	}
	return m.IO.Count
}

func (t *Target) readFrame(r io.Reader) (*model.Message, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > maxFrame {
		return nil, errProtocol
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil, err
	}
	m, err := link.Decode(frame)
	if err == nil && (!IsEntry(m.Kind) || m.From != t.From || m.To != t.To || m.VM != t.VM || len(m.Data) == 0) {
		err = errProtocol
	}
	return m, err
}

// IsEntry reports whether messages of a kind travel on a recovery stream.
func IsEntry(kind model.MessageKind) bool {
	return kind == model.MsgShipWrite || kind == model.MsgShipExtent
}

// resolve replaces the digest of an offered extent with the data, if the copy has it. The entry is then the same as if it had been sent,
// whatever is written to the copy before its turn.
func (t *Target) resolve(m *model.Message) bool {
	data := t.Extent(m.Count)
	if digest := sha256.Sum256(data); data == nil || !bytes.Equal(digest[:], m.Data[1:]) {
		return false
	}
	m.Data = append([]byte{encodingRaw}, data...)
	return true
}

// receiptWriter reads a connection, and sends the receipts for what was read before it waits for more.
type receiptWriter struct {
	conn    io.ReadWriter
	read    int // bytes without a receipt
	waiting []byte
}

func (w *receiptWriter) add(kind byte, count uint32) {
	w.waiting = binary.LittleEndian.AppendUint32(append(w.waiting, kind), count)
}

func (w *receiptWriter) flush() (err error) {
	if len(w.waiting) > 0 {
		_, err = w.conn.Write(w.waiting)
		w.waiting = w.waiting[:0]
	}
	return err
}

func (w *receiptWriter) Read(b []byte) (n int, err error) {
	if w.read > 0 {
		w.add(receiptBytes, uint32(w.read))
	}
	if err = w.flush(); err == nil {
		n, err = w.conn.Read(b)
	}
	w.read = n
	return n, err
}
