package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/link"
	"holdfast/xen/state"
)

// ErrPart is wrapped when a part cannot be read.
var ErrPart = errors.New("replica: damaged part")

// Checkpoint is a checkpoint that is here whole.
type Checkpoint struct {
	Changes []*state.Changes
	Machine state.Machine

	from  *Receiver // that has reserved bytes for it
	bytes int64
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
	// Extended is that of the sender's Hello.
	Extended bool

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
	var passing []byte // for pages that the twin takes at once
	var told uint64
	answer := binary.LittleEndian.AppendUint64(nil, r.Twin)
	for ; ; answer = answer[:0] {
		if limit := r.limit(); r.Extended && limit != told {
			answer, told = binary.LittleEndian.AppendUint64(answer, limitBit|limit), limit
		}
		if _, err := conn.Write(binary.LittleEndian.AppendUint64(answer, r.received)); err != nil {
			return err
		}
		err := r.part(ctx, conn, &passing)
		if errors.Is(err, ErrTooLarge) {
			r.account(r.open.bytes, 0)
			r.open, r.refused = Checkpoint{}, err
		}
		if err != nil {
			return err
		}
		r.received++
	}
}

// largest is the size of the largest body of each kind of part.
var largest = map[partKind]int64{partCopy: state.MostBytes, partPages: state.MostBytes, partMachine: largestPart, partMessage: 4 << 10}

// part reads and takes one part. Nothing is allocated for it before its memory is reserved.
func (r *Receiver) part(ctx context.Context, conn net.Conn, passing *[]byte) error {
	var head [partHead]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	kind, size := partKind(head[4]), int64(binary.LittleEndian.Uint32(head[:]))-1
	switch most, known := largest[kind]; {
	case !known:
		return fmt.Errorf("%w: kind %d, of a later version", ErrPart, kind)
	case size < 0 || size > most:
		return fmt.Errorf("%w: %d bytes", ErrPart, size)
	case kind == partCopy && r.copied:
		return fmt.Errorf("%w: pages of the first copy after a checkpoint", ErrPart)
	}
	bytes := receivedBytes(size)
	if err := r.reserve(ctx, bytes); err != nil {
		return err
	}
	var body []byte
	if kind == partCopy {
		body = slices.Grow((*passing)[:0], int(size))[:size]
		*passing = body
	} else {
		body, *passing = make([]byte, size), nil
	}
	_, err := io.ReadFull(conn, body)
	if err == nil {
		err = r.take(kind, body)
	}
	if err == nil && (kind == partPages || kind == partMachine) {
		r.open.bytes += bytes
	} else {
		r.account(bytes, 0)
	}
	return err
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
		r.open.Changes = append(r.open.Changes, changes)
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
