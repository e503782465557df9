package cluster

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node/nodetest"
)

const reuseTimeout = 250 * time.Millisecond

func TestConnectionIsReusedUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openAlone(t)
		c.OnRequest(func(_ context.Context, q *Request, r *Reply) { r.Version = q.Guest })
		nodetest.Run(t, c.node)
		near, far := net.Pipe()
		go c.serve(2, far)
		c.conns.put(2, near) // member 2 has no address, so only this connection reaches it
		for _, text := range []string{"first", "", "third"} {
			reply, err := c.Call(t.Context(), 2, Request{Guest: text})
			require.NoError(t, err)
			require.Equal(t, text, reply.Version)
			time.Sleep(idleTimeout - time.Second)
		}
		time.Sleep(2 * time.Second)
		_, err := near.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestRequestIsNotSentOnASilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openAlone(t)
		received := make(chan string)
		for range 2 {
			near, far := net.Pipe()
			c.conns.put(2, near)
			go func() {
				text, _ := io.ReadAll(far)
				received <- string(text)
			}()
		}
		began := time.Now()
		_, err := c.Call(t.Context(), 2, Request{Machine: true})
		require.ErrorContains(t, err, "has no address", "it dials anew")
		require.Equal(t, "{}\n", <-received+<-received)
		require.Equal(t, reuseTimeout, time.Since(began), "both connections are closed by then")
	})
}
