package link

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
)

func write(id uint64, size int) model.Message {
	m := model.Message{Kind: model.MsgWrite, From: 1, To: 2, ID: id}
	for i := range size {
		m.Data = append(m.Data, byte(id)+byte(i%251))
	}
	return m
}

// TestDataArriveAsTheyWere: that is so whatever their size, and whatever had their buffer before.
func TestDataArriveAsTheyWere(t *testing.T) {
	a, b := twoEnds(t)
	came := make(chan model.Message, 1)
	b.Message = func(_ model.Link, m *model.Message, _ bool) { came <- *m }
	b.open(t)
	n := a.open(t)
	for round, sums := range []int{0, 1 << 10, 2 * recordBytes} {
		for _, size := range []int{0, 1, 512, 4608, recordBytes - 1, recordBytes, 2*recordBytes + 1, 1 << 20} {
			m := write(uint64(round), size)
			m.Sums = write(9, sums).Data
			n.SendData(model.LinkA1, &m, nil, true)
			got := next(t, came)
			require.Equal(t, m, got)
			buffer.NewLease(got.Data).Release()
		}
	}
}

// Each message that counts as alone costs the receiver a system call for its answer.
func TestOnlyTheLastMessageOfABatchIsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		alone := make(chan bool, 3)
		b.Message = func(_ model.Link, _ *model.Message, is bool) { alone <- is }
		b.open(t)
		n := a.open(t)
		time.Sleep(time.Second)
		conn, err := n.dial(t.Context(), route{to: 2, link: model.LinkA1}, b.Members[2].Addresses[model.LinkA1], protocolData)
		require.NoError(t, err)
		out := newOutlet(newRecords(conn), conn)
		for id := range uint64(3) {
			m := write(id, 32)
			require.NoError(t, out.put(packet{fields: encodeFields(nil, &m), data: m.Data}))
			require.NoError(t, out.encrypt()) // a record for each
		}
		require.NoError(t, out.flush())
		require.Equal(t, []bool{false, false, true}, []bool{next(t, alone), next(t, alone), next(t, alone)})
	})
}

// TestReleasedMemberAgreesOnProtocols: the lists are those of release efa71654.
func TestReleasedMemberAgreesOnProtocols(t *testing.T) {
	a, b := twoEnds(t)
	b.open(t)
	n := a.open(t)
	for r, released := range map[route][]string{
		{to: 2, link: model.LinkA1, data: true}: {"holdfast-data/3", "holdfast-data/1"},
		{to: 2, link: model.LinkA1}:             {"holdfast-messages/2", "holdfast-messages/1"},
	} {
		conn, err := n.dial(t.Context(), r, b.Members[2].Addresses[model.LinkA1], released...)
		require.NoError(t, err)
		require.Equal(t, r.protocol(), conn.ConnectionState().NegotiatedProtocol, "the released member dials")
		require.NoError(t, below(conn).Close())
		require.Contains(t, released, r.protocol(), "the released member listens")
	}
}

// FuzzPooledData sends a message twice. A data connection must deliver what Decode makes of it.
func FuzzPooledData(f *testing.F) {
	m := write(1, 600)
	f.Add(Encode(nil, &m))
	f.Add(encodeFields(announce(nil, m.Data), &m))
	f.Add(slices.Concat(Encode(nil, &m), Encode(nil, &m)))
	f.Add([]byte{0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		framed := append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...)
		reader := bufio.NewReaderSize(bytes.NewReader(bytes.Repeat(framed, 2)), 2*recordBytes)
		in := &records{ReadWriter: bufio.NewReadWriter(reader, nil), largest: largestData, pooled: true}
		want, invalid := Decode(b)
		first, err := in.next()
		if invalid != nil {
			require.ErrorIs(t, err, ErrMessage)
			return
		}
		require.NoError(t, err)
		second, err := in.next()
		require.NoError(t, err)
		require.Equal(t, want, first)
		require.Equal(t, want, second)
		_, err = in.next()
		require.ErrorIs(t, err, io.EOF)
	})
}
