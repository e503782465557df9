package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// Differences turn one version of a byte string, such as the device model's state, into the next. They consist of:
//
//   - the length of the new version and its CRC-32C (4 bytes each);
//   - for each page of it that differs, in ascending order, a head and a content as in an encoded part. The frame is the page's number.
//
// Both versions count as followed by zeros. If the new version is empty, so are the differences.
const differencesHead = 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendDifferences appends what ApplyDifferences needs to make after out of before. after must be shorter than 4 GiB.
func AppendDifferences(b, before, after []byte) []byte {
	if len(after) == 0 {
		return b
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(after)))
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(after, castagnoli))
	before = before[:min(len(before), len(after))]
	var paddedBefore, paddedAfter [PageBytes]byte
	for i := range pagesIn(len(after)) {
		old, page := pageOf(before, i, &paddedBefore), pageOf(after, i, &paddedAfter)
		if bytes.Equal(old, page) {
			continue
		}
		if withRuns, fits := appendRuns(binary.LittleEndian.AppendUint64(b, uint64(i)|changed), old, page); fits {
			b = withRuns
		} else {
			b = append(binary.LittleEndian.AppendUint64(b, uint64(i)), page...)
		}
	}
	return b
}

// NoDifferences shortens the differences that have led to a version to those between that version and itself, which spares a new checksum.
func NoDifferences(previous []byte) []byte { return previous[:min(len(previous), differencesHead)] }

func pagesIn(length int) int { return (length + PageBytes - 1) / PageBytes }

// pageOf returns the i-th page of b. If b ends before the page does, it is completed with zeros in padded.
func pageOf(b []byte, i int, padded *[PageBytes]byte) []byte {
	b = b[min(i*PageBytes, len(b)):]
	if len(b) >= PageBytes {
		return b[:PageBytes]
	}
	clear(padded[copy(padded[:], b):])
	return padded[:]
}

// AppliedBytes returns how many bytes ApplyDifferences allocates. Differences of a few bytes can ask for 4 GiB.
func AppliedBytes(differences []byte) int64 {
	if len(differences) < differencesHead {
		return 0
	}
	return (int64(binary.LittleEndian.Uint32(differences)) + PageBytes - 1) / PageBytes * PageBytes
}

// ApplyDifferences returns the version that follows before, which it does not change. Errors wrap ErrDamaged, also if the differences
// were made for another version.
func ApplyDifferences(before, differences []byte) ([]byte, error) {
	if len(differences) == 0 {
		return nil, nil
	}
	if len(differences) < differencesHead {
		return nil, fmt.Errorf("%w: differences of %d bytes", ErrDamaged, len(differences))
	}
	pages := make([]byte, AppliedBytes(differences))
	after := pages[:binary.LittleEndian.Uint32(differences)]
	copy(after, before)
	for rest := differences[differencesHead:]; len(rest) > 0; {
		if len(rest) < 8 {
			return nil, fmt.Errorf("%w: the differences end within a head", ErrDamaged)
		}
		head := binary.LittleEndian.Uint64(rest)
		i, form := head&^formMask, head&formMask
		size, ok := contentBytes(form, rest[8:])
		if !ok || i >= uint64(len(pages)/PageBytes) {
			return nil, fmt.Errorf("%w: the differences of page %d", ErrDamaged, i)
		}
		applyContent(pages[i*PageBytes:][:PageBytes], form, rest[8:8+size])
		rest = rest[8+size:]
	}
	if crc32.Checksum(after, castagnoli) != binary.LittleEndian.Uint32(differences[4:]) {
		return nil, fmt.Errorf("%w: the differences do not fit the version before", ErrDamaged)
	}
	return after, nil
}
