package replica

import (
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
}

// Receiver takes the state of one guest in one session. Serve is called once for each connection, one at a time.
type Receiver struct {
	// Twin is the number of the twin, which no other one has had; not 0.
	Twin uint64
	// Write puts pages of the first copy into the twin, and keeps none.
	Write func(changes *state.Changes) error
	// Whole takes a checkpoint and the engine's message about it; it must not wait.
	Whole func(c *Checkpoint, m *model.Message)

	received uint64
	open     Checkpoint
}

// ReadHello reads what a connection is about.
func ReadHello(conn net.Conn) (Hello, error) {
	var b [helloBytes]byte
	_, err := io.ReadFull(conn, b[:])
	return decodeHello(b[:]), err
}

// Serve takes parts until the connection fails.
func (r *Receiver) Serve(conn net.Conn) error {
	var passing []byte // for pages that the twin takes at once
	if _, err := conn.Write(binary.LittleEndian.AppendUint64(nil, r.Twin)); err != nil {
		return err
	}
	for {
		if _, err := conn.Write(binary.LittleEndian.AppendUint64(nil, r.received)); err != nil {
			return err
		}
		var head [partHead]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return err
		}
		size := binary.LittleEndian.Uint32(head[:])
		if size == 0 || size > largestPart {
			return fmt.Errorf("%w: %d bytes", ErrPart, size)
		}
		kind, body := partKind(head[4]), []byte(nil)
		if kind == partCopy {
			body = slices.Grow(passing[:0], int(size))[:size-1]
			passing = body
		} else {
			body, passing = make([]byte, size-1), nil
		}
		if _, err := io.ReadFull(conn, body); err != nil {
			return err
		}
		if err := r.take(kind, body); err != nil {
			return err
		}
		r.received++
	}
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
		r.open = Checkpoint{}
		r.Whole(&whole, m)
	default:
		return fmt.Errorf("%w: kind %d, of a later version", ErrPart, kind)
	}
	return nil
}
