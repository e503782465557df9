package link

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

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

// fits reports whether the receiver on a route accepts a packet of this size.
func (p packet) fits(r route) bool {
	if !r.data {
		return p.size() <= largest
	}
	return p.size()+int64(len(announce(nil, p.data))) <= largestData
}

// records has each message behind its size, in the records of TLS.
type records struct {
	*bufio.ReadWriter
	wire    *wire
	largest uint32
	pooled  bool     // the data of messages are read into pooled buffers
	scratch [16]byte // of put
}

// recordBytes is the most that one record of TLS holds.
const recordBytes = 16 << 10

// newRecords returns the coding of a connection that nobody reads yet.
func newRecords(conn *tls.Conn) *records {
	// The reader always has room for a whole record, also behind a Peek, so TLS keeps nothing back from drained.
	buffers := bufio.NewReadWriter(bufio.NewReaderSize(conn, 2*recordBytes), bufio.NewWriterSize(conn, recordBytes))
	r := &records{ReadWriter: buffers, wire: below(conn), largest: largest}
	if r.pooled = conn.ConnectionState().NegotiatedProtocol == protocolData; r.pooled {
		r.largest, r.wire.readAhead = largestData, dataReadAhead
	}
	return r
}

func (r *records) put(p packet) error {
	between := announce(r.scratch[4:4], p.data)
	size := binary.LittleEndian.AppendUint32(r.scratch[:0], uint32(p.size())+uint32(len(between)))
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
	if r.pooled {
		start, err := r.Peek(min(int(size), recordBytes))
		if err != nil {
			return nil, err
		}
		if fields, data, found := findData(start, int(size)); found {
			return r.nextPooled(start[:fields], data, int(size)-data)
		}
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	return Decode(b)
}

// nextPooled reads a message whose fields are buffered, and whose data begin after skip bytes. The data get a buffer of their own, which
// whoever takes the message can give back.
func (r *records) nextPooled(fields []byte, skip, size int) (*model.Message, error) {
	m, err := Decode(fields)
	if err != nil {
		return nil, err
	}
	_, _ = r.Discard(skip) // they are buffered
	m.Data = buffer.Get(size)
	if _, err := io.ReadFull(r, m.Data); err != nil {
		return nil, err
	}
	return m, nil
}

// findData looks at the start of a message of a size. If data are its last field, it returns where the other fields end and where the
// data begin.
func findData(start []byte, size int) (fields, data int, found bool) {
	for fields < len(start) {
		number, kind, tag := protowire.ConsumeTag(start[fields:])
		if tag < 0 {
			break
		}
		value := start[fields+tag:]
		if number == fieldData && kind == protowire.BytesType {
			length, n := protowire.ConsumeVarint(value)
			data = fields + tag + n
			return fields, data, n > 0 && length == uint64(size-data)
		}
		n := protowire.ConsumeFieldValue(number, kind, value)
		if n < 0 {
			break
		}
		fields += tag + n
	}
	return 0, 0, false
}
