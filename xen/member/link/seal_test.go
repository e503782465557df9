package link

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
)

// tape is a connection that keeps what is written, and reads that.
type tape struct {
	net.Conn
	*bytes.Buffer
}

func (t tape) Read(b []byte) (int, error)  { return t.Buffer.Read(b) }
func (t tape) Write(b []byte) (int, error) { return t.Buffer.Write(b) }

// onTape returns an end of a connection whose handshake has given a secret.
func onTape(b *bytes.Buffer, secret string) *sealed {
	return &sealed{wire: &wire{Conn: tape{Buffer: b}}, suite: tls.TLS_AES_128_GCM_SHA256, export: func(label string, context []byte, length int) ([]byte, error) {
		return hkdf.Key(sha256.New, []byte(secret), context, label, length)
	}}
}

// recorded returns what goes over the wire for each of some messages.
func recorded(t testing.TB, messages ...model.Message) (all [][]byte) {
	var b bytes.Buffer
	out := onTape(&b, "secret")
	for _, m := range messages {
		require.NoError(t, out.put(packet{fields: encodeFields(nil, &m), data: m.Data}))
		require.NoError(t, out.wire.flush())
		all = append(all, bytes.Clone(b.Next(b.Len())))
	}
	return all
}

// taken returns the messages that come over a wire, and why there are no more.
func taken(secret string, parts ...[]byte) (all []model.Message, err error) {
	for in := onTape(bytes.NewBuffer(slices.Concat(parts...)), secret); ; {
		m, err := in.next()
		if err != nil {
			return all, err
		}
		all = append(all, *m)
	}
}

func write(id uint64, size int) model.Message {
	m := model.Message{Kind: model.MsgWrite, From: 1, To: 2, ID: id}
	for i := range size {
		m.Data = append(m.Data, byte(id)+byte(i%251))
	}
	return m
}

// TestSealedDataArriveAsTheyWere: that is so whatever their size, and whatever had their buffer before.
func TestSealedDataArriveAsTheyWere(t *testing.T) {
	for round := range uint64(3) {
		var sent []model.Message
		for _, size := range []int{0, 1, 511, 512, 4096, 4608, part - 1, part, part + 1, part + tag, 1 << 20} {
			sent = append(sent, write(round, size))
		}
		got, err := taken("secret", recorded(t, sent...)...)
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, sent, got)
		for _, m := range got {
			buffer.NewLease(m.Data).Release()
			buffer.NewLease(make([]byte, len(m.Data))).Release() // as from a member that sends records
		}
	}
}

func TestLongestFieldsAreSealed(t *testing.T) {
	m := model.Message{Sums: make([]byte, 8<<10)} // of the largest request
	for _, n := range numbers[1:fieldData] {
		n.set(&m, math.MaxUint64)
	}
	got, _ := taken("secret", recorded(t, m)...)
	require.Equal(t, []model.Message{m}, got)
}

func TestNoChangedOrHalfMessageIsTaken(t *testing.T) {
	whole := recorded(t, write(1, 64))[0]
	for at := range whole {
		got, _ := taken("secret", whole[:at])
		require.Empty(t, got, "cut at byte %d", at)
		for bit := range 8 {
			changed := bytes.Clone(whole)
			changed[at] ^= 1 << bit
			got, err := taken("secret", changed, make([]byte, longestFields))
			require.Empty(t, got, "bit %d of byte %d", bit, at)
			require.ErrorIs(t, err, ErrMessage)
		}
	}
}

func TestPartsCountOnlyInTheirPlace(t *testing.T) {
	w := recorded(t, write(1, 2*part), write(2, 2*part))
	second := len(w[0]) - part - tag
	first := second - part - tag
	for name, c := range map[string]struct {
		secret string
		wire   [][]byte
		taken  int
	}{
		"repeated":              {"secret", [][]byte{w[0], w[0]}, 1},
		"left out":              {"secret", [][]byte{w[1]}, 0},
		"exchanged":             {"secret", [][]byte{w[0][:first], w[0][second:], w[0][first:second]}, 0},
		"of another message":    {"secret", [][]byte{w[0][:second], w[1][second:]}, 0},
		"of another connection": {"other", w, 0},
	} {
		got, err := taken(c.secret, c.wire...)
		require.ErrorIs(t, err, ErrMessage, name)
		require.Len(t, got, c.taken, name)
	}
}

func TestEachCipherOpensItsOwnOnly(t *testing.T) {
	suites, m := []uint16{tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256}, write(1, part+1)
	for _, sender := range suites {
		for _, receiver := range suites {
			var b bytes.Buffer
			out, in := onTape(&b, "secret"), onTape(&b, "secret")
			out.suite, in.suite = sender, receiver
			require.NoError(t, out.put(packet{fields: encodeFields(nil, &m), data: m.Data}))
			if got, err := in.next(); sender == receiver {
				require.NoError(t, err)
				require.Equal(t, m, *got)
			} else {
				require.ErrorIs(t, err, ErrMessage)
			}
		}
	}
}

// TestKeysChange: a connection between two copies may last for years.
func TestKeysChange(t *testing.T) {
	var b bytes.Buffer
	out, in := onTape(&b, "secret"), onTape(&b, "secret")
	keys, export := map[string]bool{}, out.export
	out.export = func(label string, context []byte, length int) ([]byte, error) {
		key, err := export(label, context, length)
		keys[string(key)] = true
		return key, err
	}
	m := write(1, 32)
	p := packet{fields: encodeFields(nil, &m), data: m.Data}
	var first []byte
	for i := range partsPerKey + 1 { // of two parts each
		require.NoError(t, out.put(p))
		require.False(t, bytes.Contains(b.Bytes(), m.Data) || bytes.Equal(b.Bytes(), first))
		if i == 0 {
			first = bytes.Clone(b.Bytes())
		}
		got, err := in.next()
		require.NoError(t, err)
		require.True(t, bytes.Equal(m.Data, got.Data))
	}
	require.Len(t, keys, 3)
}

// TestDataTravelWithEachCoding: the members of a pool are upgraded one after the other.
func TestDataTravelWithEachCoding(t *testing.T) {
	a, b := twoEnds(t)
	came := make(chan model.Message, 1)
	b.Message = func(_ model.Link, m *model.Message, _ bool) { came <- *m }
	b.open(t)
	n := a.open(t)
	for _, protocol := range []string{protocolData, protocolSealed} {
		conn, err := n.dial(t.Context(), route{to: 2, link: model.LinkA1, data: true}, b.Members[2].Addresses[model.LinkA1], protocol)
		require.NoError(t, err)
		out, err := n.coding(conn, false)
		require.NoError(t, err)
		for _, size := range []int{0, 512, 1 << 20} {
			m := write(7, size)
			m.Sums = append(m.Sums, m.Data[:size>>10]...)
			require.NoError(t, out.put(packet{fields: encodeFields(nil, &m), data: m.Data}))
			require.NoError(t, out.flush())
			require.Equal(t, m, next(t, came), protocol)
		}
		require.NoError(t, below(conn).Close())
	}
}

// TestReleasedMemberSealsAlike: testdata/sealed-819dd6c is what that release sends for these messages. It opens here, and this
// release sends the same bytes.
func TestReleasedMemberSealsAlike(t *testing.T) {
	released, err := os.ReadFile("testdata/sealed-819dd6c")
	require.NoError(t, err)
	messages := []model.Message{write(1, 512), write(2, 0), write(3, 1024)}
	messages[0].Sums, messages[0].Alone = []byte("sums"), true
	got, err := taken("secret", released)
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, messages, got)
	require.Equal(t, released, slices.Concat(recorded(t, messages...)...))
}

// TestReleasedMemberAgreesOnProtocols: the lists are those of release efa71654.
func TestReleasedMemberAgreesOnProtocols(t *testing.T) {
	a, b := twoEnds(t)
	b.open(t)
	n := a.open(t)
	for r, c := range map[route]struct {
		released []string
		want     string
	}{
		{to: 2, link: model.LinkA1, data: true}: {[]string{"holdfast-data/3", "holdfast-data/1"}, "holdfast-data/3"},
		{to: 2, link: model.LinkA1}:             {[]string{"holdfast-messages/2", "holdfast-messages/1"}, "holdfast-messages/2"},
	} {
		conn, err := n.dial(t.Context(), r, b.Members[2].Addresses[model.LinkA1], c.released...)
		require.NoError(t, err)
		require.Equal(t, c.want, conn.ConnectionState().NegotiatedProtocol, "the released member dials")
		if r.data {
			out, err := newSealed(conn, false)
			require.NoError(t, err)
			require.Equal(t, "EXPORTER-holdfast-data/3", out.label)
		}
		require.NoError(t, below(conn).Close())

		chosen := slices.IndexFunc(c.released, func(p string) bool { return slices.Contains(r.protocols(), p) })
		require.Equal(t, c.want, c.released[chosen], "the released member listens")
	}
}

// FuzzSealed sends fields and data with valid tags, twice, and then overwrites a part of the recording and appends to it.
// Whatever is delivered must have been sent, and must not change when the next message is read.
func FuzzSealed(f *testing.F) {
	m := write(1, 600)
	f.Add(encodeFields(nil, &m), m.Data, uint16(0), []byte{})
	f.Add(encodeFields(nil, &m), m.Data, uint16(4), []byte{0xff, 0xff, 0xff, 0xff})
	f.Add(encodeFields(nil, &m), m.Data, uint16(700), []byte("noise"))
	f.Add(Encode(nil, &m), []byte{}, uint16(0), []byte{})
	f.Add([]byte{0xff}, []byte{}, uint16(0), []byte{})
	f.Fuzz(func(t *testing.T, fields, data []byte, at uint16, noise []byte) {
		var b bytes.Buffer
		out, p := onTape(&b, "secret"), packet{fields: fields, data: data}
		require.NoError(t, errors.Join(out.put(p), out.put(p)))
		damaged := bytes.Clone(b.Bytes())
		copy(damaged[int(at)%len(damaged):], noise)
		got, err := taken("secret", damaged, noise)
		require.True(t, errors.Is(err, ErrMessage) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF), err)

		want, invalid := Decode(fields)
		switch {
		case invalid != nil || want.Data != nil || len(fields) > longestFields:
			require.Empty(t, got)
		case bytes.Equal(damaged, b.Bytes()):
			require.Len(t, got, 2)
		default:
			require.Less(t, len(got), 2)
		}
		for _, m := range got {
			require.True(t, bytes.Equal(data, m.Data))
			m.Data = nil
			require.Equal(t, *want, m)
		}
	})
}
