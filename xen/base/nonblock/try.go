package nonblock

import "net"

// CanTry reports whether TryWrite ever writes to c.
func CanTry(c net.Conn) bool {
	_, wrapped := c.(*conn)
	return wrapped
}

// TryWrite writes as much as a connection from Wrap takes at once, whatever its deadline, and returns the number of bytes. It reports
// no error: the Write of the rest fails too.
func TryWrite(c net.Conn, b []byte) (written int) {
	if socket, wrapped := c.(*conn); wrapped && len(b) > 0 && len(b) <= largest {
		_ = socket.raw.Control(func(fd uintptr) { written, _ = write(fd, b) })
	}
	return max(written, 0)
}
