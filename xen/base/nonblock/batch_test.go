package nonblock

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestBatchReceivesPacketsInOrder(t *testing.T) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM, 0)
	require.NoError(t, err)
	defer unix.Close(ends[0])
	defer unix.Close(ends[1])
	for _, packet := range []string{"one", "too long", "3"} {
		_, err := unix.Write(ends[0], []byte(packet))
		require.NoError(t, err)
	}

	b := NewBatch(2, 4)
	for _, want := range [][]string{{"one", "too "}, {"3"}, nil} {
		n, err := b.Receive(uintptr(ends[1]))
		if want == nil {
			require.ErrorIs(t, err, unix.EAGAIN)
		} else {
			require.NoError(t, err)
		}
		var got []string
		for packet := range b.Packets() {
			got = append(got, string(packet))
		}
		require.Equal(t, want, got)
		require.Len(t, want, n)
	}
}
