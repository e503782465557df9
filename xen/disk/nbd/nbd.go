// Package nbd serves a disk to clients of the network block device protocol: the kernel's, QEMU's, and tools.
//
//	client ── requests ──► Serve ── Request ──► Handle
//	       ◄── replies ──    ▲                    │
//	                         └────── Reply ◄──────┘   in any order, from any goroutine
//
// It is on this host's own sockets only, so that there is no encryption. A flush covers what any connection has had a reply for.
package nbd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"holdfast/xen/base/buffer"
	"holdfast/xen/base/nonblock"
)

const (
	// Sector is the unit of all places and lengths.
	Sector = 512
	// preferred is the unit that costs least, Largest the most that a request may be about.
	preferred = 4096
	Largest   = 8 << 20
)

// Op is what a client asks for.
type Op uint8

// The operations.
const (
	Read Op = iota + 1
	Write
	Flush
	Trim // only of an export that offers it; it may be larger than Largest
)

// Request is what a client asks for. Exactly one call of Reply ends it.
type Request struct {
	Op     Op
	FUA    bool   // a write: durable before the reply
	Offset int64  // in bytes
	Length int    // in bytes
	Data   []byte // of a write; it belongs to Handle, who may keep it or lease it

	conn   *conn
	cookie uint64
	taken  int // of the room
}

// Export is a disk that is served.
type Export struct {
	Name string
	Size int64
	// SectorSize is the smallest block that clients are told to use; 0: Sector. Requests in whole Sectors are served in any case.
	SectorSize int
	// Trim offers clients to discard sectors.
	Trim bool
	// Handle takes a request, in the goroutine that reads its connection. While it waits, so does the client. alone says that
	// the connection has no other request.
	Handle func(r *Request, alone bool)
	// Room bounds the requests under way, of all connections together.
	Room *Room

	grown atomic.Int64 // the size by now, if Grow was called
}

// Grow makes the disk larger, for the connections that there are as well.
func (e *Export) Grow(size int64) { e.grown.Store(size) }

func (e *Export) size() uint64 { return uint64(max(e.Size, e.grown.Load())) }

// Serve serves one connection until the client leaves or ctx ends, and closes it. Requests may be under way then: their replies go nowhere.
func (e *Export) Serve(ctx context.Context, raw net.Conn) error {
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	r := bufio.NewReaderSize(nonblock.Wrap(raw), 64<<10)
	s := session{Export: e}
	if err := s.handshake(r, raw); err != nil {
		if errors.Is(err, errLeft) || errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
	c := newConn(raw, e.Room)
	go c.write()
	defer context.AfterFunc(ctx, c.close)()
	err := s.requests(c, r)
	c.close()
	<-c.ended
	return err
}

// requests takes requests until there are no more.
func (e *session) requests(c *conn, r *bufio.Reader) error {
	for {
		var head [28]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) {
				return nil
			}
			return err
		}
		if magic := be.Uint32(head[:]); magic != magicRequest {
			return fmt.Errorf("%w: %#x in place of a request", ErrClient, magic)
		}
		flags, command := be.Uint16(head[4:]), be.Uint16(head[6:])
		q := &Request{conn: c, cookie: be.Uint64(head[8:]), FUA: flags&commandFUA != 0 || e.writeThrough}
		offset, length := be.Uint64(head[16:]), be.Uint32(head[24:])
		if command == commandDisconnect {
			c.drain()
			return nil
		}
		if command == commandWrite && length > Largest {
			return fmt.Errorf("%w: a write of %d bytes", ErrClient, length)
		}
		if command == commandRead || command == commandWrite {
			q.Length = int(min(length, Largest))
		}
		only := c.begin(q)
		if command == commandWrite {
			q.Data = buffer.Get(q.Length)
			if _, err := io.ReadFull(r, q.Data); err != nil {
				c.room.give(q.taken)
				return err // half a request is none
			}
		}
		if wrong := e.check(q, flags, command, offset, length); wrong != 0 {
			c.send(q, wrong, nil)
			continue
		}
		e.Handle(q, only && r.Buffered() == 0)
	}
}

// check returns the error of a request that cannot be, or 0.
func (e *Export) check(q *Request, flags, command uint16, offset uint64, length uint32) uint32 {
	switch command {
	case commandRead:
		q.Op = Read
	case commandWrite:
		q.Op = Write
	case commandTrim:
		if !e.Trim {
			return errorInvalid
		}
		q.Op, q.Length = Trim, int(length)
	case commandFlush:
		q.Op = Flush
		if offset != 0 || length != 0 || flags&^commandFUA != 0 {
			return errorInvalid
		}
		return 0
	default:
		return errorInvalid
	}
	q.Offset = int64(offset)
	switch size := e.size(); {
	case flags&^commandFUA != 0 || length == 0 || offset%Sector != 0 || length%Sector != 0 || length > Largest && q.Op != Trim:
		return errorInvalid
	case offset > size || uint64(length) > size-offset:
		if q.Op == Write {
			return errorNoSpace
		}
		return errorInvalid
	}
	return 0
}
