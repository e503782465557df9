package workload

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A service that is back is found at once, although the attempts before get no answer any more.
func TestClientFindsAServiceThatIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		conn, err := insisting(func(ctx context.Context) (net.Conn, error) {
			if time.Since(began) < 8200*time.Millisecond {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			near, _ := net.Pipe()
			return near, nil
		})(t.Context())
		require.NoError(t, err)
		require.Equal(t, 8500*time.Millisecond, time.Since(began))
		require.NoError(t, conn.Close())
	})
}

// A slow service is reached by the first attempt, and keeps no connection of the later ones.
func TestClientReachesASlowService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, served := time.Now(), make(chan net.Conn, 3)
		conn, err := insisting(func(context.Context) (net.Conn, error) {
			time.Sleep(1200 * time.Millisecond)
			near, far := net.Pipe()
			served <- far
			return near, nil
		})(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1200*time.Millisecond, time.Since(began))
		require.NoError(t, conn.Close())
		for range cap(served) {
			_, err := (<-served).Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		}
	})
}

func TestClientGivesUpInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2200*time.Millisecond)
		defer cancel()
		_, err := insisting(func(ctx context.Context) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
