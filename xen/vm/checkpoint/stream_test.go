package checkpoint

import (
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/base/worker"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
)

// A twin that is about to run must get no more pages, from either connection.
func TestDisconnectEndsBothConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		account := budget.New(1 << 20).Account()
		s := NewStandby(t.Context(), Config{Worker: &worker.Queue{}, Account: &account}, nil)
		s.Created(nil, nil)
		ended := make(chan error, 3)
		connect := func(second bool) {
			stream := s.Admit(replica.Hello{VM: 1, Session: 1, Spread: true, Second: second})
			here, there := net.Pipe()
			t.Cleanup(func() { _ = there.Close() })
			go func() { _, _ = io.Copy(io.Discard, there) }()
			go func() { ended <- stream.Serve(here) }()
			synctest.Wait()
		}
		connect(false)
		connect(true)
		require.Empty(t, ended, "the second connection does not replace the first")

		defer s.Disconnect()()
		synctest.Wait()
		require.Len(t, ended, 2)
		connect(true)
		require.Len(t, ended, 3, "a second connection does not pass the gate alone")
	})
}
