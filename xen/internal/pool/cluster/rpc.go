package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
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
	conn, err := c.links.Ask(ctx, to)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(q); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("member %d did not reply: %w", to, err), ctx.Err())
	}
	return r, err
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

// serve answers the request on a connection.
func (c *Cluster) serve(from model.NodeID, conn net.Conn) {
	defer conn.Close()
	if err := c.answer(from, conn); err != nil && c.node.Context().Err() == nil {
		c.node.Log().Debug("a peer's request was not answered", "from", from, "reason", err)
	}
}

func (c *Cluster) answer(from model.NodeID, conn net.Conn) error {
	var q Request
	if err := conn.SetDeadline(time.Now().Add(CallTimeout)); err != nil {
		return err
	}
	decoder := json.NewDecoder(conn)
	if err := decoder.Decode(&q); err != nil {
		return err
	}
	if err := c.requireMember(from); err != nil {
		return err
	}
	if q.Stream != nil && c.streams[q.Stream.Name] != nil {
		return c.answerStream(from, q.Stream, decoder, conn)
	}
	if !q.Time.IsZero() && c.cfg.Clock().Sub(q.Time).Abs() > maxSkew {
		c.node.Post(func() { c.recheckClock(from) })
	}
	if err := conn.SetDeadline(time.Now().Add(q.timeout())); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.node.Context(), q.timeout())
	defer cancel()
	return json.NewEncoder(conn).Encode(c.reply(ctx, from, &q))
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
