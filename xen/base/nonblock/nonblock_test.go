package nonblock

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pair returns a wrapped connection and its other end.
func pair(t *testing.T) (net.Conn, *net.TCPConn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	far, err := l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	require.NoError(t, near.(*net.TCPConn).SetWriteBuffer(32<<10))
	return Wrap(near), far.(*net.TCPConn)
}

func TestWritesLargerThanTheSocketBufferArriveWhole(t *testing.T) {
	near, far := pair(t)
	sent := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer near.Close()
		for part := range slices.Chunk(sent, largest-1) {
			if n, err := near.Write(part); err != nil || n != len(part) {
				t.Errorf("wrote %d bytes of %d: %v", n, len(part), err)
			}
		}
	}()
	got, err := io.ReadAll(Wrap(far))
	require.NoError(t, err)
	require.True(t, bytes.Equal(sent, got))
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	b := make([]byte, 1)
	both := func(c net.Conn, want error) {
		t.Helper()
		_, err := c.Read(b)
		require.ErrorIs(t, err, want)
		_, err = c.Write(b)
		require.ErrorIs(t, err, want)
	}
	near, _ := pair(t)
	require.NoError(t, near.SetDeadline(time.Now().Add(time.Millisecond)))
	both(near, os.ErrDeadlineExceeded)
	require.NoError(t, near.SetDeadline(time.Time{}))
	go near.Close()
	both(near, net.ErrClosed)

	near, far := pair(t)
	require.NoError(t, far.SetLinger(0))
	require.NoError(t, far.Close())
	_, err := near.Read(b)
	require.ErrorIs(t, err, syscall.ECONNRESET)
	require.ErrorContains(t, err, "read tcp 127.0.0.1:")
	_, err = near.Write(b)
	require.ErrorIs(t, err, syscall.EPIPE)
}
