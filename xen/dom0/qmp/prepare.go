package qmp

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Prepare sends a command but for its last byte, so that QEMU has read it by the time that Begin is called for it. Any other command
// withdraws it, and so does the end of the connection. It does nothing while another one is prepared.
func (c *Client) Prepare(name string, arguments any) error {
	text, err := json.Marshal(command{Execute: name, Arguments: arguments})
	if err != nil {
		return fmt.Errorf("qmp: arguments of %s: %w", name, err)
	}
	c.sending.Lock()
	defer c.sending.Unlock()
	if c.prepared != nil {
		return nil
	}
	if _, err := c.conn.Write(text[:len(text)-1]); err != nil {
		c.conn.Close()
		return fmt.Errorf("%w: sending %s: %v", ErrClosed, name, err)
	}
	c.prepared = text
	return nil
}

// withdrawal ends a prepared command with a member for which QEMU refuses it.
const withdrawal = `,"withdrawn":true}`

// afterPrepared returns what is to be sent for a command. The caller holds c.sending.
func (c *Client) afterPrepared(text []byte) []byte {
	prepared := c.prepared
	c.prepared = nil
	switch {
	case prepared == nil:
		return append(text, '\n')
	case bytes.Equal(prepared, text):
		return text[len(text)-1:]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered = append(c.ordered, 0) // nobody waits for the refusal
	return append(append([]byte(withdrawal), text...), '\n')
}

// Attach connects with another monitor of the same QEMU, by the id of its character device. That is a socket without a client.
func (c *Client) Attach(ctx context.Context, chardev string) (*Client, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("qmp: create a socket: %w", err)
	}
	own := os.NewFile(uintptr(ends[0]), chardev)
	defer own.Close()
	if err := c.SendPipe(ctx, chardev, os.NewFile(uintptr(ends[1]), chardev)); err != nil {
		return nil, err
	}
	if err := c.Do(ctx, "add_client", map[string]string{"protocol": chardev, "fdname": chardev}, nil); err != nil {
		return nil, err
	}
	conn, err := net.FileConn(own)
	if err != nil {
		return nil, fmt.Errorf("qmp: %w", err)
	}
	return greet(ctx, conn.(*net.UnixConn))
}
