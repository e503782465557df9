package probe

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/cpu"
)

func TestHolderKeepsAllRegisters(t *testing.T) {
	components, mask := vectorState()
	kinds := registerKinds(components)
	for kind, present := range map[string]bool{"SSE": true, "AVX": cpu.X86.HasAVX, "AVX-512": cpu.X86.HasAVX512F} {
		if present {
			require.Contains(t, kinds, kind)
		}
	}
	all, err := newHolder(0, components, mask)
	require.NoError(t, err)
	legacy, err := newHolder(0, components[:1], 0)
	require.NoError(t, err)
	for range 20 {
		require.NoError(t, all.hold())
		require.NoError(t, legacy.hold())
	}
}

func TestHolderNamesWhatIsLost(t *testing.T) {
	components, mask := vectorState()
	if mask == 0 {
		t.Skip("this CPU has no XSAVE")
	}
	for _, lost := range components {
		h, err := newHolder(3, components, mask)
		require.NoError(t, err)
		h.pattern[xsaveHeader+lost.number/8] &^= 1 << (lost.number % 8) // the CPU loads the component's initial state instead
		require.ErrorContains(t, h.hold(), "the "+lost.name+" registers of vCPU 3 were corrupted")
	}
	h, err := newHolder(3, components, mask)
	require.NoError(t, err)
	require.NoError(t, h.hold())
	h.round.general[9]++
	require.ErrorContains(t, h.compare(), "the general registers of vCPU 3")
}
