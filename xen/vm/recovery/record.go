package recovery

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"holdfast/engine/model"
)

// recordHead is the size of what precedes a record's payload: a CRC-32C of the rest (4 bytes), the payload's length (4), the entry's
// sequence number (8), its first sector (8) and its number of sectors (4).
const recordHead = 28

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Entry is one write to a recovery copy.
type Entry struct {
	Seq    model.Seq
	Sector uint64
	Count  uint32
	// Payload is the data of a message from Receive.
	Payload []byte
}

func (e *Entry) appendRecord(b []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint32(append(b, 0, 0, 0, 0), uint32(len(e.Payload)))
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Seq))
	b = binary.LittleEndian.AppendUint64(b, e.Sector)
	b = append(binary.LittleEndian.AppendUint32(b, e.Count), e.Payload...)
	binary.LittleEndian.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
	return b
}

// scan verifies the records between two positions, and passes them to each, up to the sequence number last. It returns where those end, and
// a checksum of their checksums. That tells them from intact records which an earlier stream has left at the same position.
func scan(journal io.ReaderAt, from, to int64, last model.Seq, each func(*Entry) error) (end int64, sum uint32, err error) {
	r := bufio.NewReaderSize(io.NewSectionReader(journal, from, to-from), int(min(to-from, 256<<10)))
	record := make([]byte, recordHead)
	for end = from; end < to; end += int64(len(record)) {
		if record, err = readRecord(r, record, to-end); err != nil {
			return end, sum, fmt.Errorf("at byte %d: %w", end, err)
		}
		e := Entry{
			Seq: model.Seq(binary.LittleEndian.Uint64(record[8:])), Sector: binary.LittleEndian.Uint64(record[16:]),
			Count: binary.LittleEndian.Uint32(record[24:]), Payload: record[recordHead:],
		}
		if e.Seq > last {
			break
		}
		if err := each(&e); err != nil {
			return end, sum, err
		}
		sum = crc32.Update(sum, castagnoli, record[:4])
	}
	return end, sum, nil
}

// readRecord reads a record of at most left bytes into a buffer.
func readRecord(r io.Reader, b []byte, left int64) ([]byte, error) {
	if left < recordHead {
		return nil, ErrDamaged
	}
	b = b[:recordHead]
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	size := int(binary.LittleEndian.Uint32(b[4:]))
	if int64(size) > min(left-recordHead, maxPayload) {
		return nil, ErrDamaged
	}
	b = slices.Grow(b, size)[:recordHead+size]
	if _, err := io.ReadFull(r, b[recordHead:]); err != nil {
		return nil, err
	}
	if binary.LittleEndian.Uint32(b) != crc32.Checksum(b[4:], castagnoli) {
		return nil, ErrDamaged
	}
	return b, nil
}
