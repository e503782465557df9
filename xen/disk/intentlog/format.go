package intentlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

var (
	// ErrNone is returned by Open where no copy was ever begun, or not completely.
	ErrNone = errors.New("there is no copy")
	// ErrNewer is returned for a copy that a later version of Holdfast has made.
	ErrNewer = errors.New("a newer version of Holdfast made this copy; install that one again")
	// ErrDamaged is wrapped for what is no log although it looks like one.
	ErrDamaged = errors.New("the copy's write-intent log is damaged")
)

// Head is what a copy is. It is written once.
type Head struct {
	Pool string     `json:"pool"`
	Name string     `json:"vm"`
	VM   model.VMID `json:"number"`
	// Made is the generation in which the host became a home of the VM; 0: when it was created.
	Made model.Gen `json:"made"`
	// Size is the number of bytes of the disk, or of the space in which the disks lie.
	Size          int64  `json:"size"`
	Extents       uint32 `json:"extents"`
	ExtentSectors uint32 `json:"extentSectors"`
	// Disks are the sizes of the disks if there are several, the oldest first: the others are those of the space in which they lie.
	Disks []int64 `json:"disks,omitempty"`
}

// Is reports whether both describe the same copy.
func (h Head) Is(other Head) bool { return bytes.Equal(h.encode(), other.encode()) }

// SameVM reports whether both name the same pool, and a VM with the same name and number.
func (h Head) SameVM(other Head) bool {
	return h.Pool == other.Pool && h.Name == other.Name && h.VM == other.VM
}

// Within reports whether h is the copy of the same disks when some of them were smaller or not added yet, and none was
// larger. It may also be one that is void by now.
func (h Head) Within(larger Head) bool {
	old, sizes := h.Sizes(), larger.Sizes()
	if !h.SameVM(larger) || h.ExtentSectors != larger.ExtentSectors || h.Made > larger.Made || len(old) > len(sizes) {
		return false
	}
	for i := range old {
		if old[i] > sizes[i] {
			return false
		}
	}
	return !slices.Equal(old, sizes)
}

// Sizes returns the sizes of the disks.
func (h Head) Sizes() []int64 {
	if h.Disks == nil {
		return []int64{h.Size}
	}
	return h.Disks
}

const (
	// HeadBytes is how much a file beside a copy has before its content: see EncodeHead.
	HeadBytes = 4096
	format    = "holdfast copy 1\n"
	// records is how much room an area has beside its summary.
	records = 256 << 10
)

var table = crc32.MakeTable(crc32.Castagnoli)

// EncodeHead returns what a file beside a copy begins with: its format, a line that describes the rest, the sum of that, and zeros. The format ends
// with a number and a line break.
func EncodeHead(format string, of any) []byte {
	b := headText(format, of)
	return append(b, make([]byte, HeadBytes-len(b))...)
}

// FitsHead reports whether EncodeHead has room for something.
func FitsHead(format string, of any) bool { return len(headText(format, of)) <= HeadBytes }

func headText(format string, of any) []byte {
	text, err := json.Marshal(of)
	if err != nil {
		panic(err) // it is plain data
	}
	return fmt.Appendf([]byte(format), "%s\n%08x\n", text, crc32.Checksum(text, table))
}

// DecodeHead reads that. It returns ErrNone for zeros, ErrNewer for a later number, and wraps ErrDamaged.
func DecodeHead(b []byte, format string, into any) error {
	rest, known := bytes.CutPrefix(b, []byte(format))
	switch {
	case !known && bytes.HasPrefix(b, []byte(format[:strings.LastIndex(format, " ")+1])):
		return ErrNewer
	case !known && len(bytes.Trim(b, "\x00")) == 0:
		return ErrNone
	case !known:
		return fmt.Errorf("%w: it begins with %.20q", ErrDamaged, b)
	}
	text, rest, _ := bytes.Cut(rest, []byte("\n"))
	if want := fmt.Appendf(nil, "%08x\n", crc32.Checksum(text, table)); !bytes.HasPrefix(rest, want) {
		return fmt.Errorf("%w: the header's checksum is wrong", ErrDamaged)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%w: the header: %w", ErrDamaged, err)
	}
	return nil
}

func (h *Head) encode() []byte { return EncodeHead(format, h) }

// ReadHead reads what a copy is.
func ReadHead(d io.ReaderAt) (h Head, err error) {
	b := make([]byte, HeadBytes)
	if n, err := d.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) { // not ErrNone, which lets a new log replace this one
		return h, fmt.Errorf("read the copy's write-intent log: %w", err)
	} else if n < len(b) {
		return h, fmt.Errorf("%w: it has %d bytes", ErrNone, n)
	}
	if err := DecodeHead(b, format, &h); err != nil {
		return h, err
	}
	if space := (model.Space{Extents: h.Extents, ExtentSectors: h.ExtentSectors}); !space.Valid() || h.Extents == 0 {
		return h, fmt.Errorf("%w: %d extents of %d sectors", ErrDamaged, h.Extents, h.ExtentSectors)
	}
	return h, nil
}

// areaBytes is the size of one of both areas: there is room for three sets of extents, however they are written.
func (h *Head) areaBytes() int64 {
	set := int64(h.Extents)/8 + 64
	return (3*set + records + HeadBytes - 1) &^ (HeadBytes - 1)
}

func (h *Head) areaAt(area int) int64 { return HeadBytes + int64(area)*h.areaBytes() }

// Bytes is how much room all of it takes.
func (h *Head) Bytes() int64 { return h.areaAt(2) }

// kind says what a record does.
type kind byte

// The records. Later versions add kinds only with another format.
const (
	summary  kind = iota + 1 // everything that is known; the first one of an area
	intent                   // a set of extents is about to be written
	forget                   // a set goes from the write intent to the change record
	change                   // a set goes into the change record
	unchange                 // a set leaves it
	lose                     // the copy lacks what it promised
	trust                    // the pool counts on it again
	inUse                    // it is open
	clean                    // it is closed; a set of extents whose sums count for nothing
)

// The fields of a summary.
const (
	fieldMarked protowire.Number = iota + 1
	fieldChanged
	fieldDurabilityCount
	fieldLost
	fieldClean
	fieldBlind
	fieldRecorded
	fieldOpening
)

const (
	serialBytes = 8
	recordHead  = 9 // length, sum, kind
)

// appendRecord appends a record. Its sum covers the number of the area's present use, so that none of an earlier use counts.
func appendRecord(b []byte, serial uint64, k kind, body []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(body)))
	b = binary.LittleEndian.AppendUint32(b, sum(serial, k, body))
	return append(append(b, byte(k)), body...)
}

func sum(serial uint64, k kind, body []byte) uint32 {
	var head [serialBytes + 1]byte
	binary.LittleEndian.PutUint64(head[:], serial)
	head[serialBytes] = byte(k)
	return crc32.Update(crc32.Checksum(head[:], table), table, body)
}

// nextRecord returns the record at the beginning of b, and its size; 0: there is no whole one.
func nextRecord(b []byte, serial uint64) (k kind, body []byte, size int) {
	if len(b) < recordHead {
		return 0, nil, 0
	}
	n := int64(binary.LittleEndian.Uint32(b))
	if n > int64(len(b)-recordHead) {
		return 0, nil, 0
	}
	k, body = kind(b[8]), b[recordHead:recordHead+n]
	if sum(serial, k, body) != binary.LittleEndian.Uint32(b[4:]) {
		return 0, nil, 0
	}
	return k, body, recordHead + int(n)
}

// begin goes on in the other area, with everything that is known. Until that is durable the present one counts.
func (m *Log) begin(serial uint64) error {
	area := int(serial % 2)
	m.mu.Lock()
	body := m.state.encode()
	m.mu.Unlock()
	b := appendRecord(binary.LittleEndian.AppendUint64(nil, serial), serial, summary, body)
	if _, err := m.d.WriteAt(b, m.head.areaAt(area)); err != nil {
		return err
	}
	if err := m.d.Sync(); err != nil {
		return err
	}
	m.area, m.serial, m.at = area, serial, int64(len(b))
	m.noteDurable()
	return nil
}

// read finds the area in use and follows its records.
func (m *Log) read() error {
	var newest []byte
	for area := range 2 {
		b := make([]byte, m.head.areaBytes())
		if _, err := m.d.ReadAt(b, m.head.areaAt(area)); err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the copy's write-intent log: %w", err)
		}
		serial := binary.LittleEndian.Uint64(b)
		if k, _, size := nextRecord(b[serialBytes:], serial); size > 0 && k == summary && serial > m.serial {
			newest, m.serial, m.area = b, serial, area
		}
	}
	if newest == nil {
		return fmt.Errorf("%w: neither area has a summary", ErrDamaged)
	}
	m.at = serialBytes
	for {
		k, body, size := nextRecord(newest[m.at:], m.serial)
		if size == 0 {
			return nil // what follows was not durable
		}
		if !m.state.apply(k, body, int(m.head.Extents)) {
			return fmt.Errorf("%w: record of kind %d at byte %d of area %d", ErrDamaged, k, m.at, m.area)
		}
		m.at += int64(size)
	}
}

// apply makes a change; ok is false if it is none.
func (s *State) apply(k kind, body []byte, extents int) (ok bool) {
	if k == summary {
		return s.decode(body, extents)
	}
	s.DurabilityCount++
	switch k {
	case intent:
		return each(body, extents, s.Marked.Set)
	case forget:
		return each(body, extents, func(x uint32) {
			s.Marked.Clear(x)
			s.Changed.Set(x)
		})
	case change:
		return each(body, extents, s.Changed.Set)
	case unchange:
		return each(body, extents, s.Changed.Clear)
	case lose, trust:
		s.Lost = k == lose
	case inUse:
		s.Clean, s.Blind = false, nil
	case clean:
		s.Clean, s.Blind = true, model.NewBitmap(extents)
		return each(body, extents, s.Blind.Set)
	default:
		return false
	}
	return true
}

func (s *State) encode() []byte {
	put := func(b []byte, field protowire.Number, set model.Bitmap) []byte {
		return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), appendSet(nil, set))
	}
	number := func(b []byte, field protowire.Number, v uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
	}
	b := put(put(nil, fieldMarked, s.Marked), fieldChanged, s.Changed)
	b = number(b, fieldDurabilityCount, s.DurabilityCount)
	b = number(b, fieldLost, protowire.EncodeBool(s.Lost))
	b = number(b, fieldClean, protowire.EncodeBool(s.Clean))
	b = number(b, fieldRecorded, 1)
	if s.Opening != 0 {
		b = number(b, fieldOpening, s.Opening)
	}
	if s.Clean {
		b = put(b, fieldBlind, s.Blind)
	}
	return b
}

func (s *State) decode(b []byte, extents int) bool {
	*s = State{Marked: model.NewBitmap(extents), Changed: model.NewBitmap(extents), Unrecorded: true}
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return false
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			v, n := protowire.ConsumeVarint(b)
			if n < 0 {
				return false
			}
			b = b[n:]
			switch field {
			case fieldDurabilityCount:
				s.DurabilityCount = v
			case fieldLost:
				s.Lost = v != 0
			case fieldClean:
				s.Clean = v != 0
			case fieldRecorded:
				s.Unrecorded = v == 0
			case fieldOpening:
				s.Opening = v
			}
		case protowire.BytesType:
			body, n := protowire.ConsumeBytes(b)
			if n < 0 {
				return false
			}
			b = b[n:]
			set := model.NewBitmap(extents)
			if !each(body, extents, set.Set) {
				return false
			}
			switch field {
			case fieldMarked:
				s.Marked = set
			case fieldChanged:
				s.Changed = set
			case fieldBlind:
				s.Blind = set
			}
		default:
			return false
		}
	}
	return true
}
