package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/member/link"
)

// Ping sends a member an empty request with some bytes of padding, over one link, and returns the round trip. It has a connection of
// its own, so it holds up no other traffic. Every release answers it. It is not for the loop.
func (c *Cluster) Ping(ctx context.Context, to model.NodeID, l model.Link, padding int) (time.Duration, error) {
	conn, err := c.links.AskOver(ctx, to, l)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	sent := time.Now()
	if _, err = conn.Write(append(bytes.Repeat([]byte{' '}, padding), "{}\n"...)); err == nil {
		err = json.NewDecoder(conn).Decode(new(Reply))
	}
	if err != nil {
		return 0, cmp.Or(ctx.Err(), err)
	}
	return cmp.Or(link.RoundTrip(conn), time.Since(sent)), nil
}
