package recovery

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// The first byte of a payload says how its data is encoded. The first three are also stored in journals.
const (
	encodingRaw    = 1
	encodingZstd   = 2
	encodingZeros  = 3 // no data follows; the sectors are discarded
	encodingDigest = 4 // the SHA-256 of an extent that is offered
	encodingLost   = 5 // the sender does not have the data, so the point that needs it must fail
)

const (
	// maxPayload is the size of the largest extent, with room for its encoding.
	maxPayload = 65 << 20
	// minZeros is the smallest write of zeros that becomes a discard. Smaller ones compress well, and would only fragment the copy.
	minZeros = 64 << 10
)

var errPayload = errors.New("an entry for the recovery copy has no valid data")

// encoder makes payloads. It is for one goroutine.
type encoder struct {
	zstd   *zstd.Encoder
	buffer []byte
}

func newEncoder() (*encoder, error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	return &encoder{zstd: z}, err
}

// encode returns the payload for data, which is valid until the next call. With offer, that is its digest unless it is zeros.
func (e *encoder) encode(data sums.Data, offer bool) []byte {
	b := e.buffer[:0]
	switch {
	case data.Missing():
		b = append(b, encodingLost)
	case data.Discard || len(data.Bytes) >= minZeros && device.IsBlank(data.Bytes):
		b = append(b, encodingZeros)
	case offer:
		digest := sha256.Sum256(data.Bytes)
		b = append(append(b, encodingDigest), digest[:]...)
	default:
		if b = e.zstd.EncodeAll(data.Bytes, append(b, encodingZstd)); len(b) > len(data.Bytes) {
			b = append(append(b[:0], encodingRaw), data.Bytes...)
		}
	}
	e.buffer = b
	return b
}

func isZeros(payload []byte) bool { return len(payload) == 1 && payload[0] == encodingZeros }

// decoder reads payloads. It is for one goroutine, and its zero value is ready for use.
type decoder struct {
	zstd   *zstd.Decoder
	buffer []byte
}

// decode returns the size bytes of a payload that is not zeros. They are valid until the next call.
func (d *decoder) decode(payload []byte, size int) (data []byte, err error) {
	switch {
	case len(payload) == 0 || size > maxPayload:
	case payload[0] == encodingRaw:
		data = payload[1:]
	case payload[0] == encodingZstd:
		data, err = d.decompress(payload[1:], size)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errPayload, err)
	}
	if len(data) != size || size == 0 {
		return nil, errPayload
	}
	return data, nil
}

func (d *decoder) decompress(b []byte, size int) (data []byte, err error) {
	if d.zstd == nil {
		d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(maxPayload))
		if err != nil {
			return nil, err
		}
	}
	if cap(d.buffer) < size {
		d.buffer = make([]byte, size)
	}
	return d.zstd.DecodeAll(b, d.buffer[:0:size])
}
