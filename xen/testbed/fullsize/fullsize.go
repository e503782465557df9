// Package fullsize checks that TCP packets of 1500 bytes reach a guest, and come back from it. Linux sends them with the DF flag.
//
// A transfer that completes does not prove that. After an ICMP "fragmentation needed", or after its own search for the path's MTU, TCP
// sends smaller segments instead. So both ends also look at the size of their segments when all data has arrived.
//
// In each round the client uploads some bytes, and then downloads them again. At the end it sends one more byte, and the server answers
// with its segment size, as four bytes in network order.
package fullsize

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// Port is the TCP port of the server.
const Port = 7007

// segmentBytes is the data in a packet of 1500 bytes, after the headers of IPv4 and TCP, and TCP's timestamps.
const segmentBytes = 1500 - 20 - 20 - 12

// roundBytes begins with a single segment, because a bridge does not compare a batch of segments (GSO) with a port's MTU.
var roundBytes = []int{segmentBytes, 128 << 10}

// Listen opens Port.
func Listen() (net.Listener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // Go's listeners have it on, and not every kernel tells the segment size of such a socket
	return config.Listen(context.Background(), "tcp4", fmt.Sprint(":", Port))
}

// Serve answers clients until the listener fails.
func Serve(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_ = answer(conn.(*net.TCPConn)) // the client notices
		}()
	}
}

func answer(conn *net.TCPConn) error {
	for _, size := range roundBytes {
		data := make([]byte, size)
		if _, err := io.ReadFull(conn, data); err != nil {
			return err
		}
		if _, err := conn.Write(data); err != nil {
			return err
		}
	}
	// The segment size can shrink until the client has the whole download.
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return err
	}
	size, err := segmentSize(conn)
	if err != nil {
		return err
	}
	return binary.Write(conn, binary.BigEndian, size)
}

// Check uses a new IPv4 connection to a server. If full-size packets are dropped silently, it fails at the connection's deadline.
func Check(conn *net.TCPConn) error {
	for _, size := range roundBytes {
		if err := exchange(conn, size); err != nil {
			return err
		}
	}
	if _, err := conn.Write([]byte{0}); err != nil {
		return fmt.Errorf("ask for the server's segment size: %w", err)
	}
	var download uint32
	if err := binary.Read(conn, binary.BigEndian, &download); err != nil {
		return fmt.Errorf("read the server's segment size: %w", err)
	}
	upload, err := segmentSize(conn)
	if err != nil {
		return err
	}
	if upload != segmentBytes || download != segmentBytes {
		return fmt.Errorf("segments had %d bytes in the upload and %d in the download, but full-size ones have %d", upload, download, segmentBytes)
	}
	return nil
}

func exchange(conn net.Conn, size int) error {
	sent, received := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(sent) // it never fails
	if _, err := conn.Write(sent); err != nil {
		return fmt.Errorf("upload %d bytes: %w", size, err)
	}
	if n, err := io.ReadFull(conn, received); err != nil {
		return fmt.Errorf("only %d of %d bytes came back: %w", n, size, err)
	}
	if !bytes.Equal(sent, received) {
		return fmt.Errorf("%d bytes came back changed", size)
	}
	return nil
}

// segmentSize returns the size of the segments that a connection sends at present.
func segmentSize(conn *net.TCPConn) (uint32, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	var size int
	closed := raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if err := errors.Join(closed, err); err != nil {
		return 0, fmt.Errorf("read the segment size: %w", err)
	}
	return uint32(size), nil
}
