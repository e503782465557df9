package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/replica"
)

// TestStaleStreamDoesNotResetTheTwin: a delayed connection of an earlier copy in the same session would make the twin forget its checkpoint, and a
// failover to it would fail.
func TestStaleStreamDoesNotResetTheTwin(t *testing.T) {
	s := &standby{v: &vm{d: &Daemon{ctx: t.Context()}}, ctx: t.Context(), number: 5}
	hello := func(session, number uint64) replica.Hello {
		return replica.Hello{VM: 1, Session: session, Copy: number}
	}
	require.True(t, s.admit(hello(1, 10)))
	require.True(t, s.admit(hello(1, 20)), "a later copy replaces one that has no checkpoint")
	require.False(t, s.admit(hello(1, 10)))

	s.v.worker.wait()
	s.newest, s.epoch = 7, 7
	receiver := s.receiver
	require.False(t, s.admit(hello(1, 10)))
	require.False(t, s.admit(hello(1, 30)), "the pool may count on the checkpoint")
	require.True(t, s.admit(hello(1, 20)), "the copy itself may connect again")
	s.v.worker.wait()
	require.EqualValues(t, 7, s.epoch)
	require.Same(t, receiver, s.receiver)

	require.True(t, s.admit(hello(2, 5)), "a new session starts over")
}
