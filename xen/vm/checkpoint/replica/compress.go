package replica

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"

	"holdfast/xen/base/buffer"
)

// A compressed part has compressedKind set in its kind, and the length that it has uncompressed. Its body is cut into blocks of
// blockBytes, each in the S2 block format behind its compressed length (4 bytes). So neither side needs room for a second copy of the
// part, and the receiver reserves and bounds it like any other.
const (
	compressedKind partKind = 0x80
	blockBytes              = 64 << 10
	// maxBlockBytes is more than an incompressible block takes.
	maxBlockBytes = blockBytes + 64
)

// appendBlock appends one compressed block.
func appendBlock(b, block []byte) []byte {
	b = slices.Grow(b, 4+maxBlockBytes)
	packed := encodeS2(b[len(b)+4:cap(b)], block)
	return binary.LittleEndian.AppendUint32(b, uint32(len(packed)))[:len(b)+4+len(packed)]
}

func encodeS2(room, block []byte) []byte {
	//lint:ignore SA1019 Its successor MinLZ has another format, which members of the released version cannot read.
	return s2.Encode(room, block)
}

// readBlocks fills body from compressed blocks. A block never gets more room than its place in body.
func readBlocks(r io.Reader, body []byte) error {
	scratch := buffer.Get(maxBlockBytes)
	defer recycle(scratch)
	for block := range slices.Chunk(body, blockBytes) {
		if _, err := io.ReadFull(r, scratch[:4]); err != nil {
			return err
		}
		size := binary.LittleEndian.Uint32(scratch)
		if size > maxBlockBytes {
			return fmt.Errorf("%w: a compressed block of %d bytes", ErrPart, size)
		}
		packed := scratch[:size]
		if _, err := io.ReadFull(r, packed); err != nil {
			return err
		}
		if n, err := s2.DecodedLen(packed); err != nil || n != len(block) {
			return fmt.Errorf("%w: a compressed block does not have the expected %d bytes", ErrPart, len(block))
		}
		if _, err := s2.Decode(block, packed); err != nil {
			return fmt.Errorf("%w: %w", ErrPart, err)
		}
	}
	return nil
}

// compressionPolicy decides for one connection which parts are compressed: those that queue up behind a slow link, for as long as
// that saves more time than it takes.
type compressionPolicy struct {
	bytes   int           // written lately
	writing time.Duration // what that took
	skip    int           // parts to leave alone before the next attempt
	backoff int           // what skip was last set to
}

const (
	// fastLink is the rate in bytes a second above which encryption is the limit, and not the link.
	fastLink = 500e6
	// rateBytes is about how much of the newest data the rate is measured over.
	rateBytes = 8 << 20
	// maxSkip keeps the attempts on incompressible memory below 2 % of the parts.
	maxSkip = 64
)

// wrote notes how long a write took.
func (p *compressionPolicy) wrote(bytes int, took time.Duration) {
	if p.bytes > rateBytes {
		p.bytes, p.writing = p.bytes/2, p.writing/2
	}
	p.bytes, p.writing = p.bytes+bytes, p.writing+took
}

// wants reports whether to compress the next part, behind which backlog bytes wait.
func (p *compressionPolicy) wants(backlog int) bool {
	if backlog < batchBytes || float64(p.bytes) >= fastLink*p.writing.Seconds() {
		return false
	}
	if p.skip > 0 {
		p.skip--
		return false
	}
	return true
}

// compressed notes what compressing a part achieved. It has to save twice its time, because the receiver has work with it too.
func (p *compressionPolicy) compressed(before, after int, took time.Duration) {
	saved := p.writing.Seconds() * float64(before-after) / float64(p.bytes)
	if after <= before-before/8 && saved >= 2*took.Seconds() {
		p.backoff = 0
		return
	}
	p.backoff = min(max(2*p.backoff, 1), maxSkip)
	p.skip = p.backoff
}
