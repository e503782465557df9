package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"holdfast/engine/model"
	"holdfast/xen/buffer"
	"holdfast/xen/link"
	"holdfast/xen/state"
)

// ErrPart is wrapped when a part cannot be read.
var ErrPart = errors.New("replica: damaged part")

// Checkpoint is a checkpoint that is here whole.
type Checkpoint struct {
	Changes []*state.Changes
	Machine state.Machine

	from   *Receiver // that has reserved bytes for it
	bytes  int64
	bodies [][]byte // the pooled buffers that Changes refer to
}

// Receiver takes the state of one guest in one session. Serve is called once for each connection, one at a time.
type Receiver struct {
	// Twin is the number of the twin, which no other one has had; not 0.
	Twin uint64
	// Write puts pages of the first copy into the twin, and keeps none.
	Write func(changes *state.Changes) error
	// Whole takes a checkpoint and the engine's message about it; it must not wait. With Memory, the checkpoint has to be released.
	Whole func(c *Checkpoint, m *model.Message)
	// Memory bounds what the Receiver keeps, whatever the sender does; nil: nothing does.
	Memory Memory
	// Extended and Compress are those of the sender's Hello.
	Extended, Compress bool

	received uint64
	open     Checkpoint
	copied   bool  // a checkpoint is complete, so the first copy is over
	refused  error // why it takes nothing more
	ledger   ledger
}

// ReadHello reads what a connection is about.
func ReadHello(conn net.Conn) (Hello, error) {
	var b [helloBytes]byte
	_, err := io.ReadFull(conn, b[:])
	return decodeHello(b[:]), err
}

// Serve takes parts until the connection fails. After ErrTooLarge the Receiver takes nothing more, and the twin keeps its last checkpoint.
func (r *Receiver) Serve(conn net.Conn) error { return r.ServeContext(context.Background(), conn) }

// ServeContext is Serve for a Receiver that may wait for its Memory. ctx ends that wait.
func (r *Receiver) ServeContext(ctx context.Context, conn net.Conn) error {
	if r.refused != nil {
		return r.refused
	}
	in := bufio.NewReaderSize(conn, readAhead)
	var told uint64
	answer := binary.LittleEndian.AppendUint64(nil, r.Twin)
	for ; ; answer = answer[:0] {
		if limit := r.limitWord(); r.Extended && limit != told {
			answer, told = binary.LittleEndian.AppendUint64(answer, limit), limit
		}
		answer = binary.LittleEndian.AppendUint64(answer, r.received)
		if _, err := conn.Write(answer); err != nil {
			return err
		}
		err := r.batch(ctx, in)
		if errors.Is(err, ErrTooLarge) {
			r.account(r.open.bytes, 0)
			r.open, r.refused = Checkpoint{}, err
		}
		if err != nil {
			return err
		}
	}
}

// readAhead is more than a TLS record, so that the Receiver sees whether another part came with the present one.
const readAhead = 32 << 10

// limitWord returns the limit as it is sent.
func (r *Receiver) limitWord() uint64 {
	if r.Compress {
		return limitBit | compressBit | r.limit()
	}
	return limitBit | r.limit()
}

// batch takes parts that are confirmed together: small ones that arrived at once, up to the end of a checkpoint.
func (r *Receiver) batch(ctx context.Context, in *bufio.Reader) error {
	for taken := int64(0); taken < batchBytes; {
		head, err := r.readHead(in)
		if err == nil {
			err = r.part(ctx, in, head)
		}
		if err != nil {
			return err
		}
		r.received++
		if taken += partHead + head.size; head.kind == partMessage || in.Buffered() == 0 {
			break
		}
	}
	return nil
}

// largest is the size of the largest body of each kind of part.
var largest = map[partKind]int64{partCopy: state.MostBytes, partPages: state.MostBytes, partMachine: largestPart, partMessage: 4 << 10}

// header is what precedes the body of a part.
type header struct {
	kind       partKind
	size       int64 // of the body, uncompressed
	compressed bool
}

func (r *Receiver) readHead(in io.Reader) (header, error) {
	var b [partHead]byte
	if _, err := io.ReadFull(in, b[:]); err != nil {
		return header{}, err
	}
	h := header{kind: kindOf(b[:]), size: int64(binary.LittleEndian.Uint32(b[:])) - 1}
	if plain := h.kind &^ compressedKind; r.Compress && plain != h.kind && plain.hasPages() {
		h.kind, h.compressed = plain, true
	}
	switch most, known := largest[h.kind]; {
	case !known:
		return h, fmt.Errorf("%w: kind %d, of a later version", ErrPart, h.kind)
	case h.size < 0 || h.size > most:
		return h, fmt.Errorf("%w: %d bytes", ErrPart, h.size)
	case h.kind == partCopy && r.copied:
		return h, fmt.Errorf("%w: pages of the first copy after a checkpoint", ErrPart)
	}
	return h, nil
}

// part reads and takes the body of a part. Nothing is allocated for it before its memory is reserved.
func (r *Receiver) part(ctx context.Context, in io.Reader, h header) error {
	bytes := receivedBytes(h.size)
	if err := r.reserve(ctx, bytes); err != nil {
		return err
	}
	body, err := readBody(in, h)
	if err == nil {
		err = r.take(h.kind, body)
	}
	if err == nil && (h.kind == partPages || h.kind == partMachine) {
		r.open.bytes += bytes
		return nil
	}
	if h.kind.hasPages() {
		recycle(body)
	}
	r.account(bytes, 0)
	return err
}

// readBody reads pages into a pooled buffer. What is decoded from other parts outlives their checkpoint.
func readBody(in io.Reader, h header) (body []byte, err error) {
	if h.kind.hasPages() {
		body = buffer.Get(int(h.size))
	} else {
		body = make([]byte, h.size)
	}
	if h.compressed {
		return body, readBlocks(in, body)
	}
	_, err = io.ReadFull(in, body)
	return body, err
}

func (r *Receiver) take(kind partKind, body []byte) error {
	switch kind {
	case partCopy, partPages:
		changes, err := state.Decode(body)
		if err != nil {
			return err
		}
		if kind == partCopy {
			return r.Write(changes)
		}
		r.open.Changes, r.open.bodies = append(r.open.Changes, changes), append(r.open.bodies, body)
	case partMachine:
		machine, err := decodeMachine(body)
		if err != nil {
			return err
		}
		r.open.Machine = machine
	case partMessage:
		m, err := link.Decode(body)
		if err != nil {
			return err
		}
		whole := r.open
		r.open, r.copied, whole.from = Checkpoint{}, true, r
		r.account(0, 1)
		r.Whole(&whole, m)
	}
	return nil
}
