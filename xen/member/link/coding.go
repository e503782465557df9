package link

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
)

const (
	// largest is the size limit of a message. A member that is new, or was away for long, gets the pool's whole state in one,
	// and documents alone may have 4 MiB.
	largest = 16 << 20
	// largestData is the limit on a data connection: an extent of a disk, and the other fields.
	largestData = 65 << 20
)

// coding is how messages lie on a connection. One end puts them, and the other one takes them.
type coding interface {
	// put sends a message, or keeps it until there are enough or flush is called.
	put(p packet) error
	flush() error
	// encrypt leaves all that was put in the buffer of the wire.
	encrypt() error
	// drained reports whether next would probably have to wait.
	drained() bool
	// next waits for a message. The error wraps ErrMessage if what comes is none.
	next() (*model.Message, error)
}

// packet is a message to be sent. data are a guest's: nobody changes them, so they are not copied. All else is encoded in fields.
type packet struct {
	fields, data []byte
	lease        *buffer.Lease // of the data; the queue holds it until they are put
	progress     model.Progress
}

func (p packet) size() int64 { return int64(len(p.fields) + len(p.data)) }

// fits reports whether the receiver on a route accepts a packet of this size, in any coding.
func (p packet) fits(r route) bool {
	if !r.data {
		return p.size() <= largest
	}
	return len(p.fields) <= longestFields && p.size()+int64(len(announce(nil, p.data))) <= largestData
}

// coding returns the one on which both ends of a connection have agreed.
func (n *Net) coding(conn *tls.Conn, listens bool) (coding, error) {
	switch conn.ConnectionState().NegotiatedProtocol {
	case protocolSealed:
		_ = conn.SetDeadline(time.Now().Add(n.cfg.Silence)) // it fails on a closed connection, and so does what follows
		s, err := newSealed(conn, listens)
		return s, errors.Join(err, conn.SetDeadline(time.Time{}))
	case protocolData:
		return newRecords(conn, largestData), nil
	default:
		return newRecords(conn, largest), nil
	}
}

// records has each message behind its size, in the records of TLS.
type records struct {
	*bufio.ReadWriter
	wire    *wire
	largest uint32
}

func newRecords(conn *tls.Conn, largest uint32) *records {
	const record = 16 << 10
	return &records{bufio.NewReadWriter(bufio.NewReaderSize(conn, record), bufio.NewWriterSize(conn, record)), below(conn), largest}
}

func (r *records) put(p packet) error {
	between := announce(nil, p.data)
	size := binary.LittleEndian.AppendUint32(r.AvailableBuffer(), uint32(p.size())+uint32(len(between)))
	for _, b := range [][]byte{size, p.fields, between, p.data} {
		if _, err := r.Write(b); err != nil {
			return err
		}
	}
	return nil
}

func (r *records) encrypt() error { return r.Flush() }

func (r *records) drained() bool { return r.Reader.Buffered() == 0 && r.wire.drained() }

func (r *records) flush() error { return errors.Join(r.Flush(), r.wire.flush()) }

func (r *records) next() (m *model.Message, err error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > r.largest {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrMessage, size)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	return Decode(b)
}
