package checkpoint

import (
	"context"
	"net"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/dom0/capture"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/fakexen"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
	"holdfast/xen/vm/vmenv"
)

// toReceiver leads every link to one Receiver.
type toReceiver struct {
	Links
	receiver *replica.Receiver
}

func (l toReceiver) Dial(context.Context, model.NodeID, model.Link) (net.Conn, error) {
	here, there := net.Pipe()
	go func() {
		if _, err := replica.ReadHello(there); err == nil {
			_ = l.receiver.Serve(there) // it ends with the connection
		}
	}()
	return here, nil
}

// firstCopyHeap returns by how many MiB the heap has grown at most, garbage included, while the first 32 MiB of a guest are copied. The
// guest has dirtied half of its memory since it lost its last twin. What depends on its size is allocated by then.
func firstCopyHeap(t testing.TB, pages state.Frame) float64 {
	fake := fakexen.Start(t, fakexen.Xen417, pages)
	env := &vmenv.Env{ID: 1, Name: "db", Node: nodetest.Open(t), Metrics: metrics.New("pool"), Breakpoints: &breakpoint.Set{}}
	heap := func() uint64 {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return stats.HeapInuse
	}
	runtime.GC()
	before, peak, copied := heap(), uint64(0), 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	receiver := &replica.Receiver{Twin: 1, Write: func(changes *state.Changes) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if peak, copied = max(peak, heap()), copied+len(changes.Frames); copied >= 32*state.PartPages {
			cancel()
		}
		return nil
	}}
	memory, err := capture.Open(fake.Store(), fakexen.Domain)
	require.NoError(t, err)
	fake.Touch(state.Range{First: pages / 2, End: pages})
	account := budget.New(64 << 20).Account()
	c := NewSource(ctx, Config{Env: env, Worker: &worker.Queue{}, Account: &account, Links: toReceiver{receiver: receiver}}, nil).copier
	c.memory = newGuestMemory(memory)
	c.cooperative.Store(true)
	defer c.close()
	require.ErrorIs(t, c.firstCopy(ctx, 1, 2), replica.ErrClosed)
	return float64(peak-before) / (1 << 20)
}

// A list of its frames would take 32 MiB, and the copy's own buffers take up to 20.
func TestFirstCopyDoesNotListAllFrames(t *testing.T) {
	require.Less(t, firstCopyHeap(t, 16<<30/state.PageBytes), 32.0)
}

func BenchmarkLargeFirstCopy(b *testing.B) {
	for range b.N {
		b.ReportMetric(firstCopyHeap(b, 256<<30/state.PageBytes), "peak-heap-MiB")
	}
	b.ReportMetric(0, "ns/op")
}
