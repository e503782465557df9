package disk

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// fixedMemory is a budget of so many free bytes.
type fixedMemory struct{ free int64 }

func (m *fixedMemory) Reserve(bytes int64) bool {
	if bytes > m.free {
		return false
	}
	m.free -= bytes
	return true
}

func (m *fixedMemory) Release(bytes int64) { m.free += bytes }

func TestHeldWritesBeyondTheBudgetGoToFiles(t *testing.T) {
	const size, fit = 4096, 3
	h, budget := &Held{Place: Place{Folder: t.TempDir()}}, &fixedMemory{fit * size}
	h.UseMemory(budget)
	for n := range 10 {
		require.NoError(t, h.Hold(model.Seq(n+1), 0, bytes.Repeat([]byte{byte(n)}, size)))
	}
	for n, w := range h.waiting {
		require.Equal(t, n >= fit, w.data.file != nil, "write %d", n)
		data, err := h.spill.get(w.data, nil)
		require.NoError(t, err)
		require.Equal(t, bytes.Repeat([]byte{byte(n)}, size), data)
	}
	require.NoError(t, h.Close())
	require.EqualValues(t, fit*size, budget.free)
}
