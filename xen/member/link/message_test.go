package link

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// fill sets every field below v to a value that is not zero, and different from the others.
func fill(v reflect.Value, next *uint64) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), next)
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Slice:
		v.SetBytes([]byte("data"))
	default:
		*next++
		v.SetUint(*next)
	}
}

func TestEveryFieldTravels(t *testing.T) {
	var m model.Message
	next := uint64(0)
	fill(reflect.ValueOf(&m).Elem(), &next)
	got, err := Decode(Encode(nil, &m))
	require.NoError(t, err)
	require.Equal(t, m, *got)
}

func TestLaterFieldsAreLeftOut(t *testing.T) {
	m := model.Message{Kind: model.MsgAck, VM: 3, Epoch: 7}
	b := Encode(nil, &m)
	b = protowire.AppendVarint(protowire.AppendTag(b, 100, protowire.VarintType), 5)
	b = protowire.AppendString(protowire.AppendTag(b, 101, protowire.BytesType), "later")
	got, err := Decode(b)
	require.NoError(t, err)
	require.Equal(t, m, *got)
}

func FuzzDecode(f *testing.F) {
	f.Add(append(Encode(nil, &model.Message{Kind: model.MsgWrite, Data: make([]byte, 1024)}), Encode(nil, &model.Message{ID: 1})...))
	f.Add(Encode(nil, &model.Message{Kind: model.MsgWrite, Data: make([]byte, 1024)})[:600])
	f.Add(Encode(nil, &model.Message{Kind: model.MsgControl, Data: []byte{1}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			require.ErrorIs(t, err, ErrMessage)
			return
		}
		again, err := Decode(Encode(nil, m))
		require.NoError(t, err)
		if len(m.Data) == 0 {
			m.Data, again.Data = nil, nil
		}
		require.Equal(t, m, again)
	})
}
