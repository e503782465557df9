package probe

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerifiedMemory(t *testing.T) {
	for want, damage := range map[string]func(m *verifiedMemory, old []byte){
		"left out of a checkpoint: it has version 0 instead of 1": func(m *verifiedMemory, old []byte) { copy(m.page(5), old) },
		"corrupted: it has 0000":                                  func(m *verifiedMemory, _ []byte) { clear(m.page(5)) },
		"corrupted: it has 80000004":                              func(m *verifiedMemory, _ []byte) { copy(m.page(5), m.page(4)) },
		"corrupted: it has 80000005":                              func(m *verifiedMemory, _ []byte) { m.page(5)[2000] ^= 1 },
	} {
		m, err := newVerifiedMemory(40)
		require.NoError(t, err)
		old := slices.Clone(m.page(5))
		require.NoError(t, m.step())
		require.NoError(t, m.rewriteAll())
		require.NoError(t, m.verifyAll())
		damage(m, old)
		require.ErrorContains(t, m.verifyAll(), want)
		require.ErrorContains(t, m.rewriteAll(), want, "a rewrite must not hide it")
	}
}
