package qualify

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

// Without acknowledgements, a host takes only one or two more checkpoints, so only their replies could leave early. So the clients are
// held back until the guest is quiet, replication is cut, and a new connection is asked for, which the guest's kernel answers at once.

// quietTime is enough for a checkpoint.
const quietTime = 500 * time.Millisecond

// hold keeps clients from sending. The zero value lets them.
type hold struct{ until atomic.Pointer[chan struct{}] }

// begin returns the function that ends the hold.
func (h *hold) begin() (end func()) {
	ended := make(chan struct{})
	h.until.Store(&ended)
	return func() { close(ended) }
}

// dial returns connections to a port of a guest that obey the hold.
func (h *hold) dial(g *guest, port int) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := g.dial(ctx, port)
		if err != nil {
			return nil, err
		}
		return heldConn{conn, h}, nil
	}
}

type heldConn struct {
	net.Conn
	hold *hold
}

func (c heldConn) Write(p []byte) (int, error) {
	if ended := c.hold.until.Load(); ended != nil {
		<-*ended
	}
	return c.Conn.Write(p)
}
