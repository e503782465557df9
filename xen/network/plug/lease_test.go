package plug

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/testbed/netns"
)

func TestBypassFollowsItsDeadline(t *testing.T) {
	b, err := newBypass()
	if errors.Is(err, os.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, ebpf.ErrNotSupported) {
		netns.Unsupported(t, "BPF is not available:", err)
	}
	require.NoError(t, err)
	defer b.close()
	verdict := func() netlink.TcAct {
		require.False(t, b.takeSent())
		result, err := b.program.Run(&ebpf.RunOptions{Data: make([]byte, 64)})
		require.NoError(t, err)
		require.True(t, b.takeSent())
		return netlink.TcAct(result)
	}
	require.Equal(t, netlink.TC_ACT_PIPE, verdict())
	require.NoError(t, b.openUntil(time.Now().Add(time.Hour)))
	require.Equal(t, netlink.TC_ACT_OK, verdict())
	b.expire()
	require.Equal(t, netlink.TC_ACT_PIPE, verdict())
	for _, past := range []time.Duration{0, 100 * 365 * 24 * time.Hour} {
		require.NoError(t, b.openUntil(time.Now().Add(-past)))
		require.Equal(t, netlink.TC_ACT_PIPE, verdict())
	}
}

// lease begins one that outlasts the test, and expects the frames that were waiting.
func (w *wire) lease(p *Plug, waiting []byte) {
	require.NoError(w, p.Lease(time.Now().Add(time.Hour)))
	w.expect(waiting)
	p.switching.Wait()
	w.expect(w.transmit())
}

func TestKernelLeaseWakesNobody(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		require.True(t, p.HasOutput(nil))
		w.lease(p, nil)
		require.NoError(t, p.Mark()) // forgets what came before the lease
		require.NoError(t, p.Release())
		w.expect(w.transmit())
		require.NoError(t, p.raw.Control(func(socket uintptr) { require.False(t, p.drain(socket)) }))
		require.True(t, p.Sent())
	})
}

func TestKernelHoldsOutputWhenTheLeaseRunsOut(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		w.lease(p, w.send())
		expire := func() {
			end := time.Now().Add(100 * time.Millisecond)
			require.NoError(t, p.Lease(end))
			time.Sleep(time.Until(end))
		}
		expire()
		w.lease(p, w.send())

		expire()
		p.HasOutput(func() {})
		p.Sent()
		late := w.send()
		require.NoError(t, p.Lease(time.Time{}))
		p.switching.Wait()
		require.True(t, p.HasOutput(func() {}), "nobody would release what came after the deadline")
		require.NoError(t, p.Mark())
		require.NoError(t, p.Release())
		w.expect(late)
	})
}

func TestKernelLeaseEnds(t *testing.T) {
	for name, end := range map[string]func(*wire, *Plug){
		"hold":    func(w *wire, p *Plug) { require.NoError(w, p.Hold()) },
		"drop":    func(w *wire, p *Plug) { require.NoError(w, p.Drop()) },
		"shut":    func(w *wire, p *Plug) { require.NoError(w, p.Shut()) },
		"restart": func(w *wire, p *Plug) { w.restart(p) },
	} {
		t.Run(name, func(t *testing.T) {
			onWire(t, func(w *wire, p *Plug) {
				w.lease(p, nil)
				bypassed, err := p.Verify()
				require.NoError(t, err)
				require.False(t, bypassed)
				end(w, p)
				w.send() // expects that nothing arrives
			})
		})
	}
}
