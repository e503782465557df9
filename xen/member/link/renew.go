package link

import "time"

// RenewAfter is after how many bytes a connection is replaced, so that none carries 256 GiB. AES-GCM is safe for about 360 GiB with one
// key (RFC 8446, 5.5), and crypto/tls neither enforces that nor can begin a KeyUpdate.
const RenewAfter = 128 << 30

// dialSuccessor offers a new connection for a worn one, which stays in use meanwhile. If the peer takes none, it ends the worn one when
// that has carried half as much again.
func (s *sender) dialSuccessor(old *connection, successor chan<- *connection) {
	step := s.n.cfg.Silence / 8
	for old.ctx.Err() == nil {
		var next *connection
		conn, err := s.n.dial(old.ctx, s.route, s.address, s.route.protocols()...)
		if err == nil {
			next, err = s.open(conn)
		}
		// The handshake ends here first. The peer needs time to refuse the connection, or to move its replies to it.
		select {
		case <-time.After(step):
		case <-old.ctx.Done():
		}
		if err == nil && next.ctx.Err() == nil {
			select {
			case successor <- next:
			case <-old.ctx.Done():
				next.close()
			}
			return
		}
		if old.wire.carried.Load() >= s.n.cfg.RenewAfter*3/2 {
			old.close()
		}
	}
}

// handOver makes next the sender's connection, without losing or reordering one of its messages. The peer hangs up on the old one when it
// has delivered all that precedes close_notify. That takes a round trip, for which new messages wait in the queue.
func (s *sender) handOver(old, next *connection) {
	s.writing.Lock()
	defer s.writing.Unlock()
	defer s.out.Store(next.outlet)
	deadline := time.Now().Add(s.n.cfg.Silence)
	// The wire gathers the alert, and CloseWrite leaves a deadline that has passed.
	if old.secure.CloseWrite() != nil || old.wire.SetWriteDeadline(deadline) != nil || old.wire.flush() != nil {
		return
	}
	select {
	case <-old.ctx.Done():
	case <-time.After(time.Until(deadline)):
	}
}
