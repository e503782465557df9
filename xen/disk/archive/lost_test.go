package archive

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDescribeLost(t *testing.T) {
	lost := []Lost{{"xvda", 0, 1}, {"xvda", 16, 8}, {"xvdb", 4096, 8}, {"xvdb", 8192, 8}, {"xvdc", 0, 16}}
	for n, want := range map[int]string{
		0: "",
		1: "sectors 0 to 0 of xvda",
		2: "sectors 0 to 0 of xvda and 16 to 23 of xvda",
		5: "sectors 0 to 0 of xvda, 16 to 23 of xvda, 4096 to 4103 of xvdb and 24 more",
	} {
		require.Equal(t, want, DescribeLost(lost[:n]))
	}
}

func TestLostRangesAreReadBack(t *testing.T) {
	known, found := Lost{"xvda", 8, 16}, Lost{"xvdb", 0, 1}
	m := example
	m.Lost = []Lost{known}
	var b bytes.Buffer
	w, err := NewWriter(&b, m)
	require.NoError(t, err)
	for i, data := range exampleDisks() {
		require.NoError(t, w.WriteAt(i, data, 0))
	}
	require.NoError(t, w.WriteLost([]Lost{found}))
	require.NoError(t, w.Close())

	r, err := NewReader(&b)
	require.NoError(t, err)
	pieces := 0
	require.NoError(t, r.Extract(func(int, []byte, int64) error {
		pieces++
		return nil
	}))
	require.Equal(t, 2, pieces)
	require.Equal(t, []Lost{known, found}, r.Manifest.Lost)
}

func TestLostRangeMustBeOnADisk(t *testing.T) {
	for _, l := range []Lost{{"xvdc", 0, 1}, {"xvdb", 1, 2}, {"xvdb", -1, 1}, {"xvdb", 0, 0}} {
		w, err := NewWriter(io.Discard, example)
		require.NoError(t, err)
		require.ErrorContains(t, w.WriteLost([]Lost{l}), "outside the disk")
	}
}
