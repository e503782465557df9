package link

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

// Probe connects once to a member at a management address that may not be its listed one. The handshake is that of any connection, so
// the other end has to have the member's key and must not be a clone. After it, both ends know all present addresses of the other.
func (n *Net) Probe(ctx context.Context, to model.NodeID, address string) error {
	conn, err := n.dial(ctx, route{to: to, link: model.LinkManagement}, address, protocolQuestion)
	if err != nil {
		return err
	}
	return conn.Close()
}

// AskOver is like Ask, but uses only one network.
func (n *Net) AskOver(ctx context.Context, to model.NodeID, link model.Link) (net.Conn, error) {
	n.mu.Lock()
	address := n.addresses(to)[link]
	n.mu.Unlock()
	if address == "" {
		return nil, fmt.Errorf("member %d has no address on %v", to, link)
	}
	conn, err := n.dial(ctx, route{to: to, link: link}, address, protocolQuestion)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// RoundTrip returns the shortest round trip that the kernel has seen on a connection from AskOver. That leaves out the time that the
// daemons take. It returns 0 if the connection is not the kernel's.
func RoundTrip(conn net.Conn) (shortest time.Duration) {
	secure, is := conn.(*tls.Conn)
	if !is {
		return 0
	}
	if socket := below(secure).socket(); socket != nil {
		_ = socket.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				shortest = time.Duration(info.Min_rtt) * time.Microsecond
			}
		})
	}
	return shortest
}
