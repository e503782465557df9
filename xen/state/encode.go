package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrDamaged is wrapped by Decode for what no Encoder made.
var ErrDamaged = errors.New("state: damaged pages")

// PartPages bounds how many pages are encoded together, so that their receipt can be told and a broken connection costs little.
const PartPages = 256

// MostBytes is the most that Encode appends.
const MostBytes = 4 + PartPages*(8+PageBytes)

// An encoded part has three things in a row, with all numbers little-endian:
//
//   - the number of its pages (4 bytes);
//   - a head for each page (8 bytes): the frame, and in the two highest bits how its content comes;
//   - the contents: nothing for a blank page, 4 KiB for a whole one, runs for a changed one.
//
// Runs are their number (2 bytes), and for each its first word and its length in words (2 bytes each) with the words.
const (
	blank    = 1 << 63 // all zeros
	changed  = 1 << 62 // runs of words that differ from what was sent last
	formMask = blank | changed

	wordBytes = 8
	words     = PageBytes / wordBytes
	// blockWords are compared at once: most of a page is as it was.
	blockWords = 32
	// worthwhile is the most that the runs of a page may take: more, and it goes whole.
	worthwhile = PageBytes / 2
)

// Encoder encodes pages of one guest for one receiver, which gets all of them in order. It remembers the newest pages to
// say only what changed. Its zero value remembers none.
type Encoder struct {
	slots  map[Frame]int
	frames []Frame  // by slot
	pages  [][]byte // likewise; each is made when it is needed, because most guests keep few pages busy
	next   int      // the slot that is used again next
}

// NewEncoder returns one that remembers so many pages.
func NewEncoder(pages int) *Encoder {
	return &Encoder{slots: make(map[Frame]int, pages), frames: make([]Frame, 0, pages)}
}

// Encode appends the pages from first on, PartPages at most, to b and returns how many it took.
func (e *Encoder) Encode(b []byte, p *Pages, first int) ([]byte, int) {
	n := min(PartPages, p.Len()-first)
	b = binary.LittleEndian.AppendUint32(b, uint32(n))
	heads := len(b)
	for _, f := range p.Frames[first : first+n] {
		b = binary.LittleEndian.AppendUint64(b, uint64(f))
	}
	for i := range n {
		f, page := p.Frames[first+i], p.Page(first+i)
		form := uint64(0)
		b, form = e.page(b, f, page)
		b[heads+i*8+7] |= byte(form >> 56)
	}
	return b, n
}

// page appends the content of a page and returns how it comes.
func (e *Encoder) page(b []byte, f Frame, page []byte) ([]byte, uint64) {
	before := e.before(f)
	if before == nil {
		e.remember(f, page)
		if isBlank(page) {
			return b, blank
		}
		return append(b, page...), 0
	}
	start := len(b)
	b, fits := appendRuns(b, before, page)
	copy(before, page)
	if !fits {
		return append(b[:start], page...), 0
	}
	return b, changed
}

// before returns what was sent of a frame last, nil if that is not known.
func (e *Encoder) before(f Frame) []byte {
	slot, known := e.slots[f]
	if !known {
		return nil
	}
	return e.pages[slot]
}

// remember keeps a page in the place of the one that was remembered first.
func (e *Encoder) remember(f Frame, page []byte) {
	room := cap(e.frames)
	if room == 0 || Shared(f) {
		return
	}
	slot := e.next
	e.next = (slot + 1) % room
	if slot == len(e.frames) {
		e.frames = append(e.frames, f)
		e.pages = append(e.pages, bytes.Clone(page))
	} else {
		delete(e.slots, e.frames[slot])
		e.frames[slot] = f
		copy(e.pages[slot], page)
	}
	e.slots[f] = slot
}

// appendRuns appends the words of page that differ from before; fits is false if that does not pay.
func appendRuns(b, before, page []byte) (_ []byte, fits bool) {
	start, runs := len(b), 0
	b = append(b, 0, 0)
	for w := 0; w < words; w++ {
		if w%blockWords == 0 && bytes.Equal(before[w*wordBytes:(w+blockWords)*wordBytes], page[w*wordBytes:(w+blockWords)*wordBytes]) {
			w += blockWords - 1
			continue
		}
		if same(before, page, w) {
			continue
		}
		first := w
		for w++; w < words && !same(before, page, w); w++ {
		}
		b = binary.LittleEndian.AppendUint16(b, uint16(first))
		b = binary.LittleEndian.AppendUint16(b, uint16(w-first))
		b = append(b, page[first*wordBytes:w*wordBytes]...)
		if runs++; len(b)-start > worthwhile {
			return b, false
		}
	}
	binary.LittleEndian.PutUint16(b[start:], uint16(runs))
	return b, true
}

func same(a, b []byte, word int) bool {
	at := word * wordBytes
	return binary.LittleEndian.Uint64(a[at:]) == binary.LittleEndian.Uint64(b[at:])
}

var blankPage [PageBytes]byte

func isBlank(page []byte) bool { return bytes.Equal(page, blankPage[:]) }

// Changes are decoded pages: what has to be done to memory. They refer to the bytes that they were decoded from.
type Changes struct {
	// Absent is where the twin is to give up its memory. A part has either these or pages.
	Absent   []Range
	Frames   []Frame
	contents [][]byte
	forms    []uint64
}

// Len returns how many pages change.
func (c *Changes) Len() int { return len(c.Frames) }

// Decode reads what Encode or EncodeAbsent appended. Errors wrap ErrDamaged.
func Decode(b []byte) (*Changes, error) {
	if len(b) < 4 {
		return nil, fmt.Errorf("%w: %d bytes", ErrDamaged, len(b))
	}
	n := int(binary.LittleEndian.Uint32(b))
	b = b[4:]
	if n&absentPart != 0 {
		return decodeAbsent(n&^absentPart, b)
	}
	if n > PartPages || len(b) < n*8 {
		return nil, fmt.Errorf("%w: %d pages in %d bytes", ErrDamaged, n, len(b))
	}
	c := &Changes{Frames: make([]Frame, n), contents: make([][]byte, n), forms: make([]uint64, n)}
	rest := b[n*8:]
	for i := range n {
		head := binary.LittleEndian.Uint64(b[i*8:])
		c.Frames[i], c.forms[i] = Frame(head&^formMask), head&formMask
		size, ok := contentBytes(c.forms[i], rest)
		if !ok {
			return nil, fmt.Errorf("%w: page %d of %d", ErrDamaged, i, n)
		}
		c.contents[i], rest = rest[:size:size], rest[size:]
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes too many", ErrDamaged, len(rest))
	}
	return c, nil
}

// contentBytes returns how many bytes at the beginning of b are the content of one page; ok is false if it cannot be.
func contentBytes(form uint64, b []byte) (size int, ok bool) {
	switch form {
	case blank:
		return 0, true
	case 0:
		return PageBytes, len(b) >= PageBytes
	case changed:
		if len(b) < 2 {
			return 0, false
		}
		size = 2
		for range binary.LittleEndian.Uint16(b) {
			if len(b) < size+4 {
				return 0, false
			}
			first, length := int(binary.LittleEndian.Uint16(b[size:])), int(binary.LittleEndian.Uint16(b[size+2:]))
			if size += 4 + length*wordBytes; first+length > words || len(b) < size {
				return 0, false
			}
		}
		return size, true
	}
	return 0, false
}

// Apply does to a page what the i-th change says.
func (c *Changes) Apply(i int, page []byte) {
	content := c.contents[i]
	switch c.forms[i] {
	case blank:
		clear(page)
	case 0:
		copy(page, content)
	case changed:
		for content = content[2:]; len(content) > 0; {
			first, length := int(binary.LittleEndian.Uint16(content)), int(binary.LittleEndian.Uint16(content[2:]))
			n := copy(page[first*wordBytes:(first+length)*wordBytes], content[4:])
			content = content[4+n:]
		}
	}
}
