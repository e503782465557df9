package hypercall

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// XCR0 and the size of the XSAVE area, for some sets of features.
var (
	noXSAVE = features{}
	avx     = features{0x7, 832}
	avx512  = features{0xe7, 2688}
)

type features struct{ mask, bytes uint64 }

const (
	xsaveHead   = 16  // XCR0, twice
	legacyBytes = 512 // x87 and SSE
)

// firstVCPU answers the hypercalls about a vCPU's registers as Xen 4.17 and 4.20 do. Its numbers are those of Xen's headers.
type firstVCPU struct {
	x           *Xen
	host, guest features
	context     []byte
	xsave       []byte
	refused     uint32 // a domctl that fails
	left        int    // hypercalls until the caller is killed
}

func newFirstVCPU(t *testing.T, host, guest features) *firstVCPU {
	memory, err := unix.Mmap(-1, 0, argsBytes+dataBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, unix.Munmap(memory)) })
	v := &firstVCPU{host: host, guest: guest, context: bytes.Repeat([]byte{0xc0}, 5168), left: 100}
	v.xsave = order.AppendUint64(order.AppendUint64(nil, guest.mask), guest.mask)
	v.xsave = append(v.xsave, bytes.Repeat([]byte{0xa5}, int(guest.bytes))...)
	v.x = &Xen{memory: memory, args: memory[:argsBytes], data: memory[argsBytes:], enter: v.enter}
	return v
}

func (v *firstVCPU) at(pointer uint64) []byte { return v.x.memory[pointer-address(v.x.memory):] }

func (v *firstVCPU) enter(request [6]uint64) (int, error) {
	if v.left--; v.left < 0 {
		return 0, unix.EINTR
	}
	switch request[0] {
	case 36:
		if errno := v.domctl(v.at(request[1])); errno != 0 {
			return 0, errno
		}
	case 13:
		for entry := range slices.Chunk(v.at(request[1])[:64*request[2]], 64) {
			errno := unix.ENOSYS
			if order.Uint64(entry) == 36 {
				errno = v.domctl(v.at(order.Uint64(entry[16:])))
			}
			order.PutUint64(entry[8:], -uint64(errno))
		}
	default:
		return 0, unix.ENOSYS
	}
	return 0, nil
}

func (v *firstVCPU) domctl(b []byte) unix.Errno {
	mask, size, buffer := order.Uint64(b[24:]), order.Uint64(b[32:]), order.Uint64(b[40:])
	switch command := order.Uint32(b); {
	case command == v.refused:
		return unix.ENOMEM
	case command == 13:
		copy(v.at(order.Uint64(b[24:])), v.context)
	case command == 12:
		copy(v.context, v.at(order.Uint64(b[24:])))
		clear(v.xsave[min(xsaveHead+legacyBytes, len(v.xsave)):])
	case command == 63 && buffer == 0:
		order.PutUint64(b[24:], v.host.mask)
		order.PutUint64(b[32:], xsaveHead+v.host.bytes)
	case command == 63 && mask == v.host.mask && size >= uint64(len(v.xsave)):
		order.PutUint64(b[32:], uint64(copy(v.at(buffer), v.xsave)))
	case command == 62 && size == uint64(len(v.xsave)):
		copy(v.xsave, v.at(buffer))
	default:
		return unix.EINVAL
	}
	return 0
}

func TestSetResultChangesOnlyRAX(t *testing.T) {
	for name, c := range map[string]struct{ host, guest features }{
		"a host without XSAVE":          {noXSAVE, noXSAVE},
		"a guest without XSAVE":         {avx, noXSAVE},
		"AVX":                           {avx, avx},
		"AVX-512":                       {avx512, avx512},
		"a guest with less than a host": {avx512, avx},
	} {
		t.Run(name, func(t *testing.T) {
			v := newFirstVCPU(t, c.host, c.guest)
			context, xsave := slices.Clone(v.context), slices.Clone(v.xsave)
			order.PutUint64(context[600:], 1)
			require.NoError(t, v.x.SetResult(7, 1))
			require.Equal(t, context, v.context)
			require.Equal(t, xsave, v.xsave)
		})
	}
}

func TestSetResultThatIsInterruptedKeepsTheXSAVEState(t *testing.T) {
	for left, done := 0, false; !done; left++ {
		require.Less(t, left, 10)
		v := newFirstVCPU(t, avx, avx)
		xsave := slices.Clone(v.xsave)
		v.left = left
		done = v.x.SetResult(7, 1) == nil
		require.Equal(t, xsave, v.xsave, "after %d hypercalls", left)
	}
}

func TestSetResultReportsEveryFailure(t *testing.T) {
	for _, command := range []uint32{domctlGetXSAVE, domctlGetVCPU, domctlSetVCPU, domctlSetXSAVE} {
		v := newFirstVCPU(t, avx, avx)
		v.refused = command
		require.ErrorIs(t, v.x.SetResult(7, 1), unix.ENOMEM, "domctl %d", command)
	}
}
