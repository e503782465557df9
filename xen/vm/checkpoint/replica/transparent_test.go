package replica

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
)

// answering connects a Sender to a Receiver that answers each connection with what answer has then.
func answering(t *testing.T, answer *atomic.Uint32) (*Sender, chan *Checkpoint) {
	whole := make(chan *Checkpoint, 10)
	r := &Receiver{Twin: 1, Whole: func(c *Checkpoint, _ *model.Message) { whole <- c }}
	r.Transparent = func() Answer { return Answer(answer.Load()) }
	var last chan struct{} // closed when the connection before has ended
	var served sync.WaitGroup
	dial := func(ctx context.Context) (net.Conn, error) {
		here, there := net.Pipe()
		if last != nil {
			<-last
		}
		ended := make(chan struct{})
		last = ended
		served.Go(func() {
			defer close(ended)
			if hello, err := ReadHello(there); err == nil && hello.Transparent {
				_ = r.ServeContext(ctx, there)
			}
			_ = there.Close()
		})
		return here, nil
	}
	s := NewSender(t.Context(), Hello{VM: 1, Session: 7, Transparent: true}, dial, func(model.Epoch) {}, func() {})
	t.Cleanup(func() { s.Close(); served.Wait() })
	_, err := s.Twin()
	require.NoError(t, err)
	return s, whole
}

func sendMachine(s *Sender, epoch model.Epoch, machine *state.Machine) error {
	s.Checkpoint(epoch, &state.Pages{}, machine)
	s.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
	return s.Flush()
}

func TestTransparentCheckpointNeedsAYes(t *testing.T) {
	for name, given := range map[string]Answer{"accepted": Accepted, "declined": Declined, "unanswered": Unanswered} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var answer atomic.Uint32
				answer.Store(uint32(given))
				s, whole := answering(t, &answer)
				require.Equal(t, given, s.Transparent())
				require.NoError(t, sendMachine(s, 1, &state.Machine{Context: []byte{1}}))
				require.Empty(t, (<-whole).Machine.Transparent)

				err := sendMachine(s, 2, &state.Machine{Context: []byte{1}, Transparent: []byte("ports")})
				if synctest.Wait(); given == Accepted {
					require.NoError(t, err)
					require.Equal(t, "ports", string((<-whole).Machine.Transparent))
					return
				}
				require.ErrorIs(t, err, errNotAccepted)
				require.Empty(t, whole, "not even its message arrives")
			})
		})
	}
}

func TestAnswerMustHoldAfterAReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answer atomic.Uint32
		answer.Store(uint32(Accepted))
		s, whole := answering(t, &answer)
		machine := &state.Machine{Context: []byte{1}, Transparent: []byte("ports")}
		s.Reconnect()
		require.NoError(t, sendMachine(s, 1, machine))
		<-whole

		synctest.Wait()
		answer.Store(uint32(Unanswered))
		s.Reconnect()
		synctest.Wait()
		require.ErrorIs(t, sendMachine(s, 2, machine), ErrForgotten)
		require.Empty(t, whole)
	})
}

func TestMachineWithTransparentState(t *testing.T) {
	m := state.Machine{
		Context: []byte("cpu"), Devices: []byte("qemu"), Platform: []byte("policy"), Transparent: bytes.Repeat([]byte{7}, 40<<10),
		Said: [][][]byte{{[]byte("one"), []byte("two"), []byte("three")}},
	}
	b := appendMachine(nil, &m)
	require.LessOrEqual(t, len(b), machineRoom(&m))
	again, err := decodeMachine(b)
	require.NoError(t, err)
	require.Equal(t, m, again)

	_, err = decodeMachine(b[:len(b)-1])
	require.ErrorIs(t, err, ErrPart)
	require.ErrorIs(t, (&Receiver{}).take(partMachine, b), ErrPart, "a receiver that has not accepted it")
}
