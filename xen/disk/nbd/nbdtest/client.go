// Package nbdtest is a client of a served disk, for tests and measurements.
package nbdtest

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"

	"holdfast/xen/base/iolock"
)

var be = binary.BigEndian

// Client is one connection. Its methods may be called from several goroutines; their requests are under way together.
type Client struct {
	conn net.Conn
	Size int64
	// SectorSize is the smallest block that the server wants.
	SectorSize int

	out    iolock.Mutex
	mu     sync.Mutex
	next   uint64
	calls  map[uint64]*call
	failed error
}

type call struct {
	data []byte
	done chan error
}

// Dial connects to a disk.
func Dial(socket string) (*Client, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	return New(conn)
}

// New does the handshake on a connection, which it closes after an error.
func New(conn net.Conn) (*Client, error) {
	return NewClient(conn)
}

// NewClient is like Dial over a connection, which it closes on an error.
func NewClient(conn net.Conn) (*Client, error) {
	c := &Client{conn: conn, calls: map[uint64]*call{}}
	r := bufio.NewReaderSize(conn, 16<<10) // simulated guests connect often, and larger replies bypass the buffer
	if err := c.handshake(r); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go c.read(r)
	return c, nil
}

// handshake takes the export without a name, with NBD_OPT_GO.
func (c *Client) handshake(r io.Reader) error {
	var hello [18]byte
	if _, err := io.ReadFull(r, hello[:]); err != nil {
		return err
	}
	if _, err := c.conn.Write([]byte("\x00\x00\x00\x03IHAVEOPT\x00\x00\x00\x07\x00\x00\x00\x08\x00\x00\x00\x00\x00\x01\x00\x03")); err != nil {
		return err
	}
	const ack, info = 1, 3
	for {
		var head [20]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		kind, data := be.Uint32(head[12:]), make([]byte, be.Uint32(head[16:]))
		if _, err := io.ReadFull(r, data); err != nil || kind == ack {
			return err
		}
		switch {
		case kind != info:
			return fmt.Errorf("the server refuses with reply %#x", kind)
		case len(data) == 12 && be.Uint16(data) == 0: // NBD_INFO_EXPORT
			c.Size = int64(be.Uint64(data[2:]))
		case len(data) == 14 && be.Uint16(data) == 3: // NBD_INFO_BLOCK_SIZE
			c.SectorSize = int(be.Uint32(data[2:]))
		}
	}
}

// Close hangs up.
func (c *Client) Close() error { return c.conn.Close() }

// Write writes at a place.
func (c *Client) Write(at int64, data []byte) error { return c.do(1, at, data, nil) }

// WriteFUA writes at a place, durably.
func (c *Client) WriteFUA(at int64, data []byte) error { return c.do(flagFUA|1, at, data, nil) }

// flagFUA is NBD_CMD_FLAG_FUA, in the upper half of a command.
const flagFUA = 1 << 16

// Read reads from a place.
func (c *Client) Read(at int64, data []byte) error { return c.do(0, at, nil, data) }

// Flush makes durable what was written before.
func (c *Client) Flush() error { return c.do(3, 0, nil, nil) }

// Trim discards so many bytes from a place on.
func (c *Client) Trim(at int64, length int) error { return c.request(4, at, length, nil, nil) }

func (c *Client) do(command uint32, at int64, write, read []byte) error {
	return c.request(command, at, max(len(write), len(read)), write, read)
}

func (c *Client) request(command uint32, at int64, length int, write, read []byte) error {
	k := &call{data: read, done: make(chan error, 1)}
	c.mu.Lock()
	if c.failed != nil {
		c.mu.Unlock()
		return c.failed
	}
	c.next++
	cookie := c.next
	c.calls[cookie] = k
	c.mu.Unlock()
	head := be.AppendUint32(make([]byte, 0, 28), 0x25609513)
	head = be.AppendUint64(be.AppendUint64(be.AppendUint32(head, command), cookie), uint64(at))
	head = be.AppendUint32(head, uint32(length))
	c.out.Lock()
	parts := net.Buffers{head, write}
	_, err := parts.WriteTo(c.conn)
	c.out.Unlock()
	if err != nil {
		return err
	}
	return <-k.done
}

// read takes replies until the connection fails.
func (c *Client) read(r io.Reader) {
	for {
		var head [16]byte
		_, err := io.ReadFull(r, head[:])
		if err == nil && be.Uint32(head[:]) != 0x67446698 {
			err = fmt.Errorf("%x in place of a reply", head[:4])
		}
		if err != nil {
			c.fail(err)
			return
		}
		c.mu.Lock()
		k := c.calls[be.Uint64(head[8:])]
		delete(c.calls, be.Uint64(head[8:]))
		c.mu.Unlock()
		if k == nil {
			c.fail(errors.New("a reply that nobody waits for"))
			return
		}
		var answer error
		if number := be.Uint32(head[4:]); number != 0 {
			answer = syscall.Errno(number)
		} else if _, err = io.ReadFull(r, k.data); err != nil {
			answer = err
		}
		k.done <- answer
	}
}

func (c *Client) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = fmt.Errorf("the connection to the disk ended: %w", err)
	for _, k := range c.calls {
		k.done <- c.failed
	}
	c.calls = nil
}
