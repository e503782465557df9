package cluster

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
)

const (
	// idleTimeout is how long a connection is kept for another call.
	idleTimeout = time.Minute
	// maxIdle is how many idle connections to one member are kept.
	maxIdle = 4
)

// connPool keeps the connections of finished calls, because a TLS handshake costs far more than most calls. Package link closes them
// like any other connection when a key is revoked or another machine takes it over. It is safe for concurrent use.
type connPool struct {
	mu   sync.Mutex
	idle map[model.NodeID][]*idleConn // the newest last
}

type idleConn struct {
	conn   net.Conn
	expiry *time.Timer
}

// get returns a connection on which the member has just answered an empty request within the timeout, or nil.
//
// The member may have rebooted, or the link may have failed. The real request must not be the one that finds this out:
// it may have had an effect, so it could not be sent again.
func (p *connPool) get(ctx context.Context, to model.NodeID, timeout time.Duration) net.Conn {
	conn := p.pop(to)
	if conn == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := roundTrip(ctx, conn, Request{}); err == nil {
		return conn
	}
	// The older ones have probably failed too, and each would delay another call.
	for ; conn != nil; conn = p.pop(to) {
		_ = conn.Close()
	}
	return nil
}

// pop removes and returns the newest idle connection to a member, or nil.
func (p *connPool) pop(to model.NodeID) net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle[to]) - 1
	if last < 0 {
		return nil
	}
	newest := p.idle[to][last]
	p.idle[to] = slices.Delete(p.idle[to], last, last+1)
	newest.expiry.Stop()
	return newest.conn
}

// put takes a connection whose call has been answered.
func (p *connPool) put(to model.NodeID, conn net.Conn) {
	p.mu.Lock()
	if len(p.idle[to]) >= maxIdle {
		p.mu.Unlock()
		_ = conn.Close()
		return
	}
	defer p.mu.Unlock()
	if p.idle == nil {
		p.idle = map[model.NodeID][]*idleConn{}
	}
	idle := &idleConn{conn: conn}
	idle.expiry = time.AfterFunc(idleTimeout, func() {
		if p.remove(to, idle) {
			_ = conn.Close()
		}
	})
	p.idle[to] = append(p.idle[to], idle)
}

// remove reports whether the connection was still idle.
func (p *connPool) remove(to model.NodeID, idle *idleConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.idle[to], idle)
	if i >= 0 {
		p.idle[to] = slices.Delete(p.idle[to], i, i+1)
	}
	return i >= 0
}

// roundTrip sends a request and reads its reply. If ctx ends first, it closes the connection and fails.
func roundTrip(ctx context.Context, conn net.Conn, q Request) (r Reply, err error) {
	keepOpen := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = json.NewEncoder(conn).Encode(q); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if !keepOpen() && err == nil {
		err = net.ErrClosed
	}
	return r, err
}
