package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
)

// machineStream is a Sender and a Receiver whose connections break.
type machineStream struct {
	*Sender
	whole       chan *Checkpoint
	ended       chan error // the first connection, at the Receiver
	written     atomic.Int64
	connections atomic.Int64
}

// newMachineStream connects a Sender to r. Each connection breaks after as many bytes as lasts returns.
func newMachineStream(t *testing.T, r *Receiver, lasts func() int) *machineStream {
	s := &machineStream{whole: make(chan *Checkpoint, 1000), ended: make(chan error, 1)}
	r.Twin, r.Transparent = 1, func() Answer { return Accepted }
	r.Whole = func(c *Checkpoint, _ *model.Message) { s.whole <- c }
	var serving sync.Mutex
	dial := func(ctx context.Context) (net.Conn, error) {
		first := s.connections.Add(1) == 1
		here, there := net.Pipe()
		go func() {
			serving.Lock()
			defer serving.Unlock()
			defer there.Close()
			if _, err := ReadHello(there); err == nil {
				if err := r.ServeContext(ctx, there); first {
					s.ended <- err
				}
			}
		}()
		return countedConn{&breaking{here, lasts()}, &s.written}, nil
	}
	s.Sender = NewSender(t.Context(), Hello{VM: 1, Session: 7, Differences: true}, dial, func(model.Epoch) {}, func() {})
	t.Cleanup(s.Close)
	_, err := s.Twin()
	require.NoError(t, err)
	return s
}

func neverBreaks() int { return math.MaxInt }

// largeMachine has the sizes of a guest with an e1000 and IDE disks.
func largeMachine() *state.Machine {
	return &state.Machine{Context: bytes.Repeat([]byte{1}, 4000), Devices: bytes.Repeat([]byte{2}, 209_000), Platform: []byte("policy")}
}

func TestMachineTravelsAsDifferencesOnlyIfAgreed(t *testing.T) {
	for name, agrees := range map[string]bool{"present receiver": true, "earlier receiver": false} {
		t.Run(name, func(t *testing.T) {
			s, machine := newMachineStream(t, &Receiver{Differences: agrees}, neverBreaks), largeMachine()
			require.NoError(t, sendMachine(s.Sender, 1, machine))
			require.Equal(t, *machine, await(t, s.whole).Machine)

			before := s.written.Load()
			machine.Context[9]++
			machine.Devices[100_000]++
			require.NoError(t, sendMachine(s.Sender, 2, machine))
			require.Equal(t, *machine, await(t, s.whole).Machine)
			if written := int(s.written.Load() - before); agrees {
				require.Less(t, written, 200)
			} else {
				require.Greater(t, written, len(machine.Devices))
			}
		})
	}
}

// Checkpoints overlap, some never get their message, and parts are sent again. All of them are compared only at the end, when
// the sender has long reused its buffers.
func TestDifferencesSurviveBreaksAndAbandonedCheckpoints(t *testing.T) {
	breaks, random := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
	s := newMachineStream(t, &Receiver{Differences: true}, func() int { return 100 + breaks.IntN(60_000) })
	var want []state.Machine
	contents := make([]byte, 20_000)
	for epoch := model.Epoch(1); epoch <= 100; epoch++ {
		for range random.IntN(200) {
			contents[random.IntN(len(contents))]++
		}
		machine := state.Machine{Context: contents[:100], Devices: contents[100 : 15_000+random.IntN(9)], Said: [][][]byte{{{byte(epoch)}}}}
		if random.IntN(4) > 0 {
			machine.Transparent = contents[16_000:]
		}
		s.Checkpoint(epoch, &state.Pages{}, &machine)
		if random.IntN(5) > 0 {
			s.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
			for _, field := range lasting(&machine) {
				*field = bytes.Clone(*field)
			}
			want = append(want, machine)
		}
	}
	require.NoError(t, s.Flush())
	for _, machine := range want {
		require.Equal(t, machine, await(t, s.whole).Machine)
	}
	require.Greater(t, s.connections.Load(), int64(2))
}

func TestWholeMachineCountsAgainstTheBudget(t *testing.T) {
	memory := budget.New(1 << 20)
	account := memory.Account()
	account.Open()
	s := newMachineStream(t, &Receiver{Differences: true, Memory: &account}, neverBreaks)
	require.NoError(t, sendMachine(s.Sender, 1, &state.Machine{Devices: make([]byte, 200_000)}))
	_, used, _ := memory.Usage()
	require.Greater(t, used, int64(200_000))
	await(t, s.whole).Release()

	s.Checkpoint(2, &state.Pages{}, &state.Machine{Devices: make([]byte, 2<<20)}) // zeros take no room on the wire
	require.ErrorIs(t, await(t, s.ended), ErrTooLarge)
	_, used, _ = memory.Usage()
	require.Zero(t, used)
}

func TestDamagedDifferencesChangeNothing(t *testing.T) {
	var encoder machineEncoder
	r, machine := &Receiver{Differences: true}, largeMachine()
	require.NoError(t, r.take(partDifferences, appendMachine(nil, encoder.encode(machine))))

	machine.Context[0]++
	machine.Devices[0]++
	differences := encoder.encode(machine)
	intact := appendMachine(nil, differences)
	differences.Devices[len(differences.Devices)-1]++
	require.ErrorIs(t, r.take(partDifferences, appendMachine(nil, differences)), ErrPart)
	require.NoError(t, r.take(partDifferences, intact))
	require.Equal(t, *machine, r.open.Machine)

	huge := &state.Machine{Devices: binary.LittleEndian.AppendUint64(nil, math.MaxUint32)}
	require.ErrorIs(t, r.reserveApplied(t.Context(), &arrival{body: appendMachine(nil, huge)}), ErrPart)
}

// An earlier sender would take the answer for a part of the limit.
func TestOnlyASenderThatAsksIsOfferedDifferences(t *testing.T) {
	for _, asks := range []bool{false, true} {
		hello := Hello{VM: 1, Copy: 5, Differences: asks}
		require.Equal(t, hello, decodeHello(hello.encode()))
		require.Equal(t, asks, (&Receiver{Differences: asks}).limitWord()&differencesBit != 0)
	}
}
