package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"holdfast/engine/model"
)

// A stream is a method whose connection stays open after the reply, for bytes in both directions. It has no time limit.
//
// The kernel drops a connection between members whose data is not taken for link.Config.Silence. An end that may stall for longer
// needs flow control of its own.

// streamHandler decodes the argument of a stream, and returns what serves it.
type streamHandler func(from model.NodeID, argument json.RawMessage) (func(context.Context, net.Conn), error)

// HandleStream adds a stream that members can open with OpenStream. It must be called before the node starts. serve runs outside
// the loop, for several streams at once. The connection is closed when it returns, or when the node ends.
func HandleStream[Argument any](c *Cluster, name string, serve func(ctx context.Context, from model.NodeID, a *Argument, conn net.Conn)) {
	if c.streams == nil {
		c.streams = map[string]streamHandler{}
	}
	c.streams[name] = func(from model.NodeID, text json.RawMessage) (func(context.Context, net.Conn), error) {
		argument := new(Argument)
		return func(ctx context.Context, conn net.Conn) { serve(ctx, from, argument, conn) }, json.Unmarshal(text, argument)
	}
}

// OpenStream opens a stream to another member. ctx limits only the opening. Its errors are those of Ask. It is not for the loop.
func OpenStream[Argument any](ctx context.Context, c *Cluster, to model.NodeID, name string, a *Argument) (net.Conn, error) {
	argument, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	conn, err := c.links.Ask(ctx, to)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { _ = conn.Close() })
	var r Reply
	var stream net.Conn
	decoder := json.NewDecoder(conn)
	if err = json.NewEncoder(conn).Encode(Request{Stream: &MethodCall{Name: name, Argument: argument}}); err == nil {
		err = decoder.Decode(&r)
	}
	if err == nil {
		stream, err = afterLine(decoder, conn)
	}
	switch {
	case !keep() || err != nil:
		err = fmt.Errorf("member %d did not reply: %w", to, errors.Join(err, ctx.Err()))
	case r.Method == nil:
		err = ErrUnsupported
	case r.Method.Error != "":
		err = MethodError(r.Method.Error)
	default:
		return stream, nil
	}
	_ = conn.Close()
	return nil, err
}

// answerStream is the other side of OpenStream.
func (c *Cluster) answerStream(from model.NodeID, call *MethodCall, decoder *json.Decoder, conn net.Conn) error {
	stream, err := afterLine(decoder, conn)
	if err != nil {
		return err
	}
	serve, err := c.streams[call.Name](from, call.Argument)
	if err != nil {
		return json.NewEncoder(conn).Encode(Reply{Method: &MethodResult{Error: err.Error()}})
	}
	if err := errors.Join(json.NewEncoder(conn).Encode(Reply{Method: &MethodResult{}}), conn.SetDeadline(time.Time{})); err != nil {
		return err
	}
	ctx := c.node.Context()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	serve(ctx, stream)
	return nil
}

// afterLine returns a connection from the end of the line that a decoder has read. The decoder may have read further, or less.
func afterLine(decoder *json.Decoder, conn net.Conn) (net.Conn, error) {
	rest := io.MultiReader(decoder.Buffered(), conn)
	_, err := io.ReadFull(rest, make([]byte, len("\n")))
	return bufferedConn{conn, rest}, err
}

type bufferedConn struct {
	net.Conn
	rest io.Reader
}

func (c bufferedConn) Read(b []byte) (int, error) { return c.rest.Read(b) }
