package hypercall

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/privcmd"
	"holdfast/xen/hypervisor/state"
)

// ioServers is a hypervisor with a domain that has so many of them.
type ioServers struct {
	privcmd.Device
	count uint32
}

func (s ioServers) MapResource(_ uint16, _, id uint32, _, pages int) ([]byte, error) {
	if id >= s.count {
		return nil, unix.ENOENT
	}
	return unix.Mmap(-1, 0, pages*state.PageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
}

func mapIORequests(t *testing.T) (r *IORequests, buffered, direct []byte) {
	r, err := (&Xen{device: ioServers{count: 1}}).MapIORequests(7)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r, r.memory[:4096], r.memory[4096:]
}

func TestOnlyASingleIOServerIsTakenForTheDeviceModel(t *testing.T) {
	_, err := (&Xen{device: ioServers{count: 0}}).MapIORequests(7)
	require.ErrorIs(t, err, unix.ENOENT)
	_, err = (&Xen{device: ioServers{count: 2}}).MapIORequests(7)
	require.ErrorContains(t, err, "another emulator")
}

func TestServedRequestOfAnyVCPUIsNoticed(t *testing.T) {
	r, _, direct := mapIORequests(t)
	require.False(t, r.Untouched(), "before the first Mark")
	for vcpu := range 128 {
		slot := direct[32*vcpu:][:32]
		order.PutUint32(slot[24:], 9)
		r.Mark()
		require.True(t, r.Untouched())
		require.EqualValues(t, 9, order.Uint32(slot[24:]), "Xen checks the event channel in the slot")
		order.PutUint32(slot[20:], 4)
		require.False(t, r.Untouched(), "vCPU %d", vcpu)
	}
}

// Xen reduces the ring's pointers, so after 511 requests they may be what they were.
func TestServedBufferedRequestIsNoticed(t *testing.T) {
	r, buffered, _ := mapIORequests(t)
	for _, pointer := range []uint32{0, 510, 511, 600} {
		order.PutUint32(buffered, pointer)
		order.PutUint32(buffered[4:], pointer)
		r.Mark()
		require.True(t, r.Untouched())
		buffered[8+8*(pointer%511)] = 1 // IOREQ_TYPE_COPY
		require.False(t, r.Untouched(), "pointer %d", pointer)
	}
}

func TestOpenRequestPreventsMarks(t *testing.T) {
	r, buffered, direct := mapIORequests(t)
	r.Mark()
	order.PutUint32(buffered[4:], 1)
	r.Mark()
	require.False(t, r.Untouched(), "QEMU may serve a buffered request after its state is saved")

	order.PutUint32(buffered, 1)
	order.PutUint32(direct[32+20:], 4)
	direct[32+30] = 1 // STATE_IOREQ_READY
	r.Mark()
	require.False(t, r.Untouched())
	require.EqualValues(t, 4, order.Uint32(direct[32+20:]), "the request was changed")
}
