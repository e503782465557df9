package slownet

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDelayedNetworkDeliversLateAndInOrder(t *testing.T) {
	network := Network{20 * time.Millisecond}
	listener, err := network.Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	near, err := network.Dial(t.Context(), "", listener.Addr().String())
	require.NoError(t, err)
	far, err := listener.Accept()
	require.NoError(t, err)
	defer far.Close()

	began := time.Now()
	for _, text := range []string{"one ", "two"} {
		_, err := io.WriteString(near, text)
		require.NoError(t, err)
	}
	require.NoError(t, near.SetDeadline(time.Now()))
	require.NoError(t, near.Close())
	got, err := io.ReadAll(far)
	require.NoError(t, err)
	require.Equal(t, "one two", string(got))
	require.GreaterOrEqual(t, time.Since(began), network.Delay)
}
