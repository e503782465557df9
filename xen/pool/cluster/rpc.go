package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"holdfast/engine/model"
)

const (
	// CallTimeout is how long a reply may take. The slowest part is the toolstack's, which may wait for another command.
	CallTimeout = 5 * time.Second
	// growTimeout replaces it for Request.Grow: a device that cannot zero itself has to be written to.
	growTimeout = 24 * time.Hour
)

func (q *Request) timeout() time.Duration {
	switch {
	case q.Grow != nil:
		return growTimeout
	case q.Method != nil && q.Method.Timeout > 0:
		return min(q.Method.Timeout, maxMethodTimeout)
	}
	return CallTimeout
}

// onlyForStatus reports whether a request asks for no more than a member's report or its time.
func (q *Request) onlyForStatus() bool {
	if q.Method != nil {
		return strings.HasPrefix(q.Method.Name, "status.")
	}
	return *q == Request{Progress: q.Progress, Time: q.Time}
}

// OnRequest adds a handler that fills in its part of each reply. It is called outside the loop, for several requests at once.
func (c *Cluster) OnRequest(handler func(context.Context, *Request, *Reply)) {
	c.handlers = append(c.handlers, handler)
}

// Call sends a request to a member, which may be this one, and waits for the reply. It is not for the loop.
func (c *Cluster) Call(ctx context.Context, to model.NodeID, q Request) (r Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, q.timeout())
	defer cancel()
	if to == c.node.Self() {
		return c.reply(ctx, to, &q), nil
	}
	conn := c.conns.get(ctx, to, c.links.HeadStart())
	if conn == nil {
		if conn, err = c.links.Ask(ctx, to); err != nil {
			return r, err
		}
	}
	if r, err = roundTrip(ctx, conn, q); err != nil {
		_ = conn.Close()
		return r, errors.Join(fmt.Errorf("member %d did not reply: %w", to, err), ctx.Err())
	}
	c.conns.put(to, conn)
	return r, nil
}

// CallAll is Call for several members at once. each gets the replies as they arrive, one at a time; a member that does not reply is
// left out. CallAll returns when all calls have ended.
func (c *Cluster) CallAll(ctx context.Context, to model.NodeSet, q Request, each func(model.NodeID, *Reply)) {
	type result struct {
		from  model.NodeID
		reply Reply
	}
	results := make(chan result)
	go func() {
		var calls sync.WaitGroup
		for id := range to.All() {
			calls.Go(func() {
				if r, err := c.Call(ctx, id, q); err == nil {
					results <- result{id, r}
				}
			})
		}
		calls.Wait()
		close(results)
	}()
	for r := range results {
		each(r.from, &r.reply)
	}
}

// serve answers the requests on a connection, one after the other.
func (c *Cluster) serve(from model.NodeID, conn net.Conn) {
	defer conn.Close()
	if err := c.answerAll(from, conn); err != nil && c.node.Context().Err() == nil {
		c.node.Log().Debug("a peer's request was not answered", "from", from, "reason", err)
	}
}

func (c *Cluster) answerAll(from model.NodeID, conn net.Conn) error {
	decoder := json.NewDecoder(conn)
	for {
		if err := conn.SetDeadline(time.Now().Add(CallTimeout)); err != nil {
			return err
		}
		var q Request
		if err := decoder.Decode(&q); err != nil {
			return err
		}
		if err := c.requireMember(from); err != nil {
			return err
		}
		if c.node.Settings().Passive && !q.onlyForStatus() {
			return errors.New("this host knows neither its guests nor its copies") // an empty reply would say that it has none
		}
		if q.Stream != nil && c.streams[q.Stream.Name] != nil {
			return c.answerStream(from, q.Stream, decoder, conn)
		}
		if err := c.answer(from, &q, conn); err != nil {
			return err
		}
		// Wait for longer than the caller keeps the connection, so that it is the one to close it.
		if err := conn.SetDeadline(time.Now().Add(idleTimeout + CallTimeout)); err != nil {
			return err
		}
		if !decoder.More() {
			return nil
		}
	}
}

func (c *Cluster) answer(from model.NodeID, q *Request, conn net.Conn) error {
	if !q.Time.IsZero() && c.cfg.Clock().Sub(q.Time).Abs() > maxSkew {
		c.node.Post(func() { c.recheckClock(from) })
	}
	if err := conn.SetDeadline(time.Now().Add(q.timeout())); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.node.Context(), q.timeout())
	defer cancel()
	return json.NewEncoder(conn).Encode(c.reply(ctx, from, q))
}

func (c *Cluster) reply(ctx context.Context, from model.NodeID, q *Request) Reply {
	q.from = from
	r := Reply{Time: c.cfg.Clock(), Version: c.cfg.Version}
	for _, handler := range c.handlers {
		handler(ctx, q, &r)
	}
	if q.Runs != 0 {
		_ = c.node.Do(func() { r.Runs = c.node.Runs(q.Runs) }) // if the daemon ends, so does the connection
	}
	return r
}
