package transparent

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

func TestTransmitRingMustDrain(t *testing.T) {
	p := protect(t, boot(options{queues: 2}))
	r := p.rings[transmitRing][1]
	p.Write(r.address, words(2, 0, 1<<32-1))
	require.ErrorIs(t, p.snapshot(), ErrDraining)
	p.PutUint32(r.address+8, 2)
	require.NoError(t, p.source.Snapshot(), "the guest has not run since")
}

func TestReceiveRingIsCopiedBetweenTwoBatches(t *testing.T) {
	const first, buffers = 1<<32 - 3, 6
	for name, written := range map[string][]byte{
		"a packet":          words(0, 1514<<16|3),
		"an error":          words(0, 0xffff<<16),
		"a GSO descriptor":  words(1448<<16|1, 1),
		"a dummy response":  words(0, 1<<16),
		"an empty fragment": words(0, 4),
	} {
		p := protect(t, boot(options{}))
		r := p.rings[receiveRing][0]
		slot := func(i uint32) uint64 { return r.address + 64 + uint64((first+i)%256)*8 }
		for i := range uint32(buffers) {
			p.Write(slot(i), words(i, p.grant(p.Allocate(state.PageBytes), 0)))
		}
		p.Write(r.address, words((first+buffers)%(1<<32), 0, first))
		require.NoError(t, p.snapshot(), "empty buffers are no reason to wait")

		p.Write(slot(0), written)
		require.ErrorIs(t, p.source.Snapshot(), ErrDraining, name)
		p.PutUint32(r.address+8, first+1)
		require.NoError(t, p.source.Snapshot(), name)

		want := bytes.Clone(p.Bytes(r.address, state.PageBytes))
		p.Write(slot(1), written)
		require.Equal(t, want, p.patched(r), "what the backend does after the snapshot")
	}
}

// Xen and the backends write to these without a trace in the dirty log. Each page that is patched must also be in the checkpoint.
func TestSharedPagesBelongToEachCheckpoint(t *testing.T) {
	p := protect(t, boot(options{vcpus: 2, queues: 2, ringOrder: 1, devices: []string{nic, disk, keyboard}}))
	var patched []state.Frame
	for range 2 {
		require.NoError(t, p.snapshot())
		frames, err := p.source.Frames([]state.Frame{99})
		require.NoError(t, err)
		p.source.Patch(func(f state.Frame, _ []byte) { patched = append(patched, f) })
		require.Subset(t, frames, append(patched, 99))
		for _, v := range p.xen.vcpus {
			require.Contains(t, frames, frameOf(v.info))
			require.Contains(t, patched, v.control)
		}
	}
	require.Subset(t, patched, p.xen.eventArray)
	for _, rings := range p.rings {
		for _, r := range rings {
			require.Subset(t, patched, []state.Frame{p.frame(r.address), p.frame(r.address) + state.Frame(r.pages-1)})
		}
	}
}
