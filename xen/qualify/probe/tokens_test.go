package probe

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLastTokensAreKept(t *testing.T) {
	var s Probe
	var answers bytes.Buffer
	got := make([]uint64, 3*keptTokens)
	s.serveTokens(struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(make([]byte, len(got))), &answers})
	require.NoError(t, binary.Read(&answers, binary.BigEndian, got))
	require.Equal(t, got[2*keptTokens:], s.tokens)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(got))), len(got))
}
