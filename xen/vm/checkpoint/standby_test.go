package checkpoint

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/runner"
	"holdfast/xen/base/worker"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
)

// A delayed connection of an earlier copy in the same session would make the twin forget its checkpoint, and a failover would fail.
func TestStaleStreamDoesNotResetTheTwin(t *testing.T) {
	account, queue := budget.New(1<<20).Account(), &worker.Queue{}
	s := NewStandby(t.Context(), Config{Worker: queue, Account: &account}, nil)
	admit := func(session, number uint64) *Stream {
		return s.Admit(replica.Hello{VM: 1, Session: session, Copy: number})
	}
	require.NotNil(t, admit(1, 10))
	require.NotNil(t, admit(1, 20), "a later copy replaces one that has no checkpoint")
	require.Nil(t, admit(1, 10))

	queue.Wait()
	require.True(t, s.checkpoints.Add(runner.StreamID{Session: 1, Copy: 20}, 7, &replica.Checkpoint{}))
	s.image.epoch = 7
	receiver := s.receiver
	require.Nil(t, admit(1, 10))
	require.Nil(t, admit(1, 30), "the pool may count on the checkpoint")
	require.Same(t, receiver, admit(1, 20).receiver, "the copy itself may connect again")
	queue.Wait()
	require.EqualValues(t, 7, s.image.epoch)

	require.NotSame(t, receiver, admit(2, 5).receiver, "a new session starts over")
	queue.Wait()
	require.Zero(t, s.image.epoch)
}

// Two copies of a guest began at almost the same moment, and the connection of the earlier one reaches the twin last. Nothing of it
// gets there, and the later one goes on.
func TestCopiesAreNotMixed(t *testing.T) {
	account := budget.New(1 << 20).Account()
	s := NewStandby(t.Context(), Config{Worker: &worker.Queue{}, Account: &account}, nil)
	s.Created(nil, nil)
	earlier, later := s.Admit(replica.Hello{VM: 1, Session: 1}), s.Admit(replica.Hello{VM: 1, Session: 2})

	here, there := net.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- later.Serve(here) }()
	_, err := io.ReadFull(there, make([]byte, 24)) // the twin's number, the limit, and how many parts have arrived
	require.NoError(t, err)

	late, _ := net.Pipe()
	require.ErrorIs(t, earlier.Serve(late), runner.ErrNotFollowed)
	_, err = there.Write([]byte{0})
	require.NoError(t, err, "the later copy was ended")
	require.NoError(t, there.Close())
	require.Error(t, <-ended)
}
