package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
)

// ErrUnsupported is returned by Ask if the member does not have the method.
var ErrUnsupported = errors.New("it runs an earlier release")

// maxMethodTimeout bounds the time for which a caller can keep a method running.
const maxMethodTimeout = 5 * time.Minute

// MethodCall is a call of a named method, whose argument and result only the part that has the method knows.
type MethodCall struct {
	Name     string          `json:"name"`
	Argument json.RawMessage `json:"argument"`
	Timeout  time.Duration   `json:"timeout,omitempty"` // 0: CallTimeout
}

// MethodResult answers a MethodCall.
type MethodResult struct {
	Value json.RawMessage `json:"value,omitempty"`
	Error string          `json:"error,omitempty"`
}

// MethodError is an error that a method has returned, as opposed to one that kept the call or its result from arriving.
type MethodError string

func (e MethodError) Error() string { return string(e) }

// Handle adds a method that members can call with Ask. It must be called before the node starts. The method runs outside the
// loop, for several calls at once.
func Handle[Argument, Result any](c *Cluster, name string, method func(ctx context.Context, from model.NodeID, a *Argument) (*Result, error)) {
	c.OnRequest(func(ctx context.Context, q *Request, r *Reply) {
		if q.Method == nil || q.Method.Name != name {
			return
		}
		r.Method = &MethodResult{}
		var argument Argument
		var result *Result
		err := json.Unmarshal(q.Method.Argument, &argument)
		if err == nil {
			result, err = method(ctx, q.from, &argument)
		}
		if err == nil {
			r.Method.Value, err = json.Marshal(result)
		}
		if err != nil {
			r.Method.Error = err.Error()
		}
	})
}

// Ask calls a method on a member, which may be this one. A timeout of 0 means CallTimeout. It is not for the loop.
func Ask[Argument, Result any](ctx context.Context, c *Cluster, to model.NodeID, name string, a *Argument, timeout time.Duration) (*Result, error) {
	argument, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	reply, err := c.Call(ctx, to, Request{Method: &MethodCall{Name: name, Argument: argument, Timeout: timeout}})
	return decodeResult[Result](to, name, &reply, err)
}

// AskOver is like Ask for another member, but uses a new connection on one link, and so loses no time on links that have failed.
func AskOver[Argument, Result any](ctx context.Context, c *Cluster, to model.NodeID, l model.Link, name string, a *Argument) (*Result, error) {
	argument, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	conn, err := c.links.AskOver(ctx, to, l)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := roundTrip(ctx, conn, Request{Method: &MethodCall{Name: name, Argument: argument}})
	return decodeResult[Result](to, name, &reply, err)
}

func decodeResult[Result any](from model.NodeID, name string, reply *Reply, err error) (*Result, error) {
	switch {
	case err != nil:
		return nil, err
	case reply.Method == nil:
		return nil, ErrUnsupported
	case reply.Method.Error != "":
		return nil, MethodError(reply.Method.Error)
	}
	result := new(Result)
	if err := json.Unmarshal(reply.Method.Value, result); err != nil {
		return nil, fmt.Errorf("decode the result of %s from member %d: %w", name, from, err)
	}
	return result, nil
}
