package probe

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReceiverNoticesEveryWrongByte(t *testing.T) {
	r, w := io.Pipe()
	defer r.Close()
	go func() { _ = (&Transfer{Seed: 7}).Send(w) }()
	sent := make([]byte, 2*transferBlock+100)
	_, err := io.ReadFull(r, sent)
	require.NoError(t, err)

	whole := &Transfer{Seed: 7}
	require.NoError(t, whole.Receive(bytes.NewReader(sent)))
	require.EqualValues(t, len(sent), whole.Bytes())
	require.Error(t, (&Transfer{Seed: 8}).Receive(bytes.NewReader(sent)), "another sequence")

	last := len(sent) - 1
	for name, stream := range map[string][]byte{
		"a lost byte":         slices.Concat(sent[:5000], sent[5001:]),
		"a repeated segment":  slices.Concat(sent[:2896], sent[1448:]),
		"a repeated block":    slices.Concat(sent[:transferBlock], sent),
		"a changed last byte": slices.Concat(sent[:last], []byte{^sent[last]}),
	} {
		require.Error(t, (&Transfer{Seed: 7}).Receive(bytes.NewReader(stream)), name)
	}
}
