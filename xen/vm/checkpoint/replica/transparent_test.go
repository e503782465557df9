package replica

import (
	"bytes"
	"context"
	"encoding/binary"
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
func answering(t *testing.T, extended bool, answer *atomic.Uint32) (*Sender, chan *Checkpoint) {
	whole := make(chan *Checkpoint, 10)
	r := &Receiver{Twin: 1, Extended: extended, Whole: func(c *Checkpoint, _ *model.Message) { whole <- c }}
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
	s := NewSender(t.Context(), Hello{VM: 1, Session: 7, Extended: true, Transparent: true}, dial, func(model.Epoch) {}, func() {})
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
	for name, c := range map[string]struct {
		extended bool
		answer   Answer
	}{"accepted": {true, Accepted}, "declined": {true, Declined}, "with limits only": {true, Unanswered}, "released": {false, Unanswered}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var answer atomic.Uint32
				answer.Store(uint32(c.answer))
				s, whole := answering(t, c.extended, &answer)
				require.Equal(t, c.answer, s.Transparent())
				require.NoError(t, sendMachine(s, 1, &state.Machine{Context: []byte{1}}))
				require.Empty(t, (<-whole).Machine.Transparent)

				err := sendMachine(s, 2, &state.Machine{Context: []byte{1}, Transparent: []byte("ports")})
				if synctest.Wait(); c.answer == Accepted {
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
		s, whole := answering(t, true, &answer)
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

// An earlier receiver takes the question for a part of the copy number, and only compares those.
func TestQuestionKeepsTheOrderOfCopies(t *testing.T) {
	number := func(h Hello) uint64 { return binary.LittleEndian.Uint64(h.encode()[10:]) }
	first := Hello{VM: 1, Session: 7, Copy: 5, Extended: true, Transparent: true}
	later := first
	later.Copy = 1<<58 - 1
	require.Less(t, number(first), number(later))
	require.Equal(t, later, decodeHello(later.encode()))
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
