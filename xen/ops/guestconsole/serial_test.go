package guestconsole

import (
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestSlowReaderHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ports serialPorts
		device, guest := net.Pipe()
		opened := 0
		join := func() io.ReadWriteCloser {
			r, err := ports.join(nil, func() (io.ReadWriteCloser, error) { opened++; return device, nil })
			require.NoError(t, err)
			return r
		}
		slow, fast := join(), join()
		require.Equal(t, 1, opened)

		chunk := make([]byte, maxBacklog/4)
		for range 8 {
			_, err := guest.Write(chunk)
			require.NoError(t, err)
			_, err = io.ReadFull(fast, chunk)
			require.NoError(t, err)
		}
		kept, err := io.ReadAll(slow)
		require.NoError(t, err)
		require.Len(t, kept, maxBacklog, "it ends where output is missing")

		require.NoError(t, slow.Close())
		_, err = guest.Write([]byte("x"))
		require.NoError(t, err, "the port stays open for the other reader")
		require.NoError(t, fast.Close())
		_, err = guest.Write([]byte("x"))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}
