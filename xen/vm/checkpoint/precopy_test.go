package checkpoint

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/replica"
)

// holed is a guest with memory in its first frames only, as every one is below 4 GiB. last is called when the last ones are read.
type holed struct {
	hypervisor.Source
	memory, end state.Frame
	last        func()
}

func (h *holed) Read(frames []state.Frame, pages *state.Pages) error {
	for _, f := range frames {
		if f < h.memory {
			pages.Add(f, make([]byte, state.PageBytes))
		}
		if f == h.end-1 {
			h.last()
		}
	}
	return nil
}

// TestWhatWasNotConfirmedIsStillLacking: a first copy that ends before the other home has confirmed it is continued with the same twin. What was on its way
// is sent again then, whatever holes come behind it.
func TestWhatWasNotConfirmedIsStillLacking(t *testing.T) {
	silent := func(context.Context) (net.Conn, error) { // it takes everything and confirms nothing
		here, there := net.Pipe()
		go func() {
			_, _ = replica.ReadHello(there)
			_, _ = there.Write(binary.LittleEndian.AppendUint64(nil, 7))
			_, _ = there.Write(make([]byte, 8))
			_, _ = io.Copy(io.Discard, there)
		}()
		return here, nil
	}
	const memory = (replica.Window - 1) * state.PartPages
	const end = memory + 4*replica.Window*state.PartPages
	sender := replica.NewSender(t.Context(), replica.Hello{}, silent, func(model.Epoch) {}, func() {})
	c := &copier{shared: &shared{}, memory: newGuestMemory(&holed{memory: memory, end: end, last: sender.Close})}
	c.sender.Store(sender)
	var all []state.Frame
	for f := range state.Frame(end) {
		all = append(all, f)
	}
	c.missing.Add(all...)
	require.ErrorIs(t, c.copyRound(), replica.ErrClosed)
	require.True(t, slices.Equal(all[:memory], c.missing.Append(nil, 0, memory)), "%d frames are left", c.missing.Len())
}
