package link

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
)

// sealed is the coding of a guest's data. TLS tells who the two ends are, and gives them keys (RFC 8446, 7.5). Its records would copy each byte four times more,
// and keep one key for as long as the connection lasts. So messages are sealed with its cipher straight from their data, and opened where they stay:
//
//	┌────────────┬────────────┬────────────┬────────────┬────────────┬───
//	│ size of    │ size of    │ fields,    │ data,      │ data,      │ …   each part has a tag behind it
//	│ the fields │ the data   │ first part │ next part  │ next part  │
//	└────────────┴────────────┴────────────┴────────────┴────────────┴───
//
// Each part's nonce is its number on the connection, and its tag covers the sizes too. So a part that is changed, moved, repeated or left out ends the connection.
type sealed struct {
	wire   *wire
	label  string // of its keys
	suite  uint16
	export func(label string, context []byte, length int) ([]byte, error)
	parts  uint64 // so far
	key    cipher.AEAD

	nonce  [12]byte
	sizes  [8]byte
	fields [longestFields + tag]byte
}

const (
	// part is how many bytes have one tag. They are still in the processor's cache when they are opened.
	part = 256 << 10
	tag  = 16
	// partsPerKey keeps a key far below what AES-GCM can safely take, which is about 2^38 bytes (RFC 8446, 5.5).
	partsPerKey = 1 << 16
	// longestFields is more than all fields but the data take. Most of it is for sums: a MiB of data has a KiB of them.
	longestFields = 16 << 10
)

// newSealed leaves TLS on a connection. The dialling end sends and the listening end receives, never the reverse: both
// directions would have the same keys and nonces.
//
// The sender waits for one byte from the receiver. Otherwise the receiver's TLS could read ahead into the first message.
func newSealed(conn *tls.Conn, listens bool) (s *sealed, err error) {
	if ready := []byte{0}; listens {
		_, err = conn.Write(ready)
	} else {
		_, err = io.ReadFull(conn, ready)
	}
	state := conn.ConnectionState()
	return &sealed{wire: below(conn), label: "EXPORTER-" + state.NegotiatedProtocol, suite: state.CipherSuite, export: state.ExportKeyingMaterial}, err
}

// step makes key and nonce those of the next part.
func (s *sealed) step() error {
	binary.BigEndian.PutUint64(s.nonce[4:], s.parts)
	if s.parts%partsPerKey == 0 {
		secret, err := s.export(s.label, s.nonce[:], chacha20poly1305.KeySize)
		if err != nil {
			return err
		}
		if s.key, err = newKey(s.suite, secret); err != nil {
			return err
		}
	}
	s.parts++
	return nil
}

// newKey returns one for the cipher that TLS has chosen: AES is the faster one only where processors have instructions for it.
func newKey(suite uint16, secret []byte) (cipher.AEAD, error) {
	switch suite {
	case tls.TLS_CHACHA20_POLY1305_SHA256:
		return chacha20poly1305.New(secret)
	case tls.TLS_AES_128_GCM_SHA256:
		secret = secret[:16]
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func (s *sealed) put(p packet) error {
	binary.LittleEndian.PutUint32(s.sizes[:], uint32(len(p.fields)))
	binary.LittleEndian.PutUint32(s.sizes[4:], uint32(len(p.data)))
	if _, err := s.wire.Write(s.sizes[:]); err != nil {
		return err
	}
	if err := s.seal(p.fields); err != nil {
		return err
	}
	for data := range slices.Chunk(p.data, part) {
		if err := s.seal(data); err != nil {
			return err
		}
	}
	return nil
}

func (s *sealed) encrypt() error { return nil }

func (s *sealed) drained() bool { return s.wire.drained() }

func (s *sealed) flush() error { return s.wire.flush() }

func (s *sealed) seal(b []byte) error {
	if err := s.step(); err != nil {
		return err
	}
	return s.wire.add(func(waiting []byte) []byte {
		return s.key.Seal(slices.Grow(waiting, len(b)+tag), s.nonce[:], b, s.sizes[:])
	})
}

func (s *sealed) next() (m *model.Message, err error) {
	if _, err := io.ReadFull(s.wire, s.sizes[:]); err != nil {
		return nil, err
	}
	fields, data := binary.LittleEndian.Uint32(s.sizes[:]), binary.LittleEndian.Uint32(s.sizes[4:])
	if fields > longestFields || data > largestData {
		return nil, fmt.Errorf("%w: it has %d and %d bytes", ErrMessage, fields, data)
	}
	if err := s.open(s.fields[:fields]); err != nil {
		return nil, err
	}
	if m, err = Decode(s.fields[:fields]); err != nil {
		return nil, err
	}
	if m.Data != nil { // they would lie in s.fields, which the next message overwrites
		return nil, fmt.Errorf("%w: it has data among its fields", ErrMessage)
	}
	if data > 0 {
		m.Data = buffer.Get(int(data) + tag)[:data]
	}
	for at := 0; at < len(m.Data); at += part {
		if err := s.open(m.Data[at:min(at+part, len(m.Data))]); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// open fills b with the next part. Its tag is read into the room behind b.
func (s *sealed) open(b []byte) error {
	if err := s.step(); err != nil {
		return err
	}
	b = b[:len(b)+tag]
	if _, err := io.ReadFull(s.wire, b); err != nil {
		return err
	}
	if _, err := s.key.Open(b[:0], s.nonce[:], b, s.sizes[:]); err != nil {
		return fmt.Errorf("%w: %w", ErrMessage, err)
	}
	return nil
}
