package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

// Hosts are upgraded one after the other, so each version reads what the other one sends.
func TestMachineOfBothVersions(t *testing.T) {
	earlier := []byte("\x03cpu\x04qemu")
	m, err := decodeMachine(earlier)
	require.NoError(t, err)
	require.Equal(t, state.Machine{Context: []byte("cpu"), Devices: []byte("qemu")}, m)

	m.Said = [][][]byte{nil, {[]byte("one"), []byte("two")}}
	m.Platform = []byte("policy")
	b := appendMachine(nil, &m)
	require.Equal(t, earlier, b[:len(earlier)])
	again, err := decodeMachine(b)
	require.NoError(t, err)
	require.Equal(t, m, again)

	for _, damaged := range [][]byte{nil, earlier[:4], b[:len(b)-1], append(earlier, 1, 9)} {
		_, err = decodeMachine(damaged)
		require.ErrorIs(t, err, ErrPart)
	}
}
