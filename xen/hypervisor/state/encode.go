package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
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

// Encoder encodes pages of one guest for one receiver, which gets all of them in order. It caches pages that it has sent, to
// say only what changed in them, and leaves out those in which nothing did. Its zero value caches none.
type Encoder struct {
	cache     deltaCache
	entries   []*cachedPage // of the pages that are being encoded
	unchanged atomic.Int64
}

// NewEncoder returns one that caches up to so many pages.
func NewEncoder(pages int) *Encoder {
	e := &Encoder{}
	e.Resize(pages)
	return e
}

// Resize changes how many pages it may cache. It keeps those that still fit.
func (e *Encoder) Resize(pages int) { e.cache.resize(pages) }

// Unchanged returns how many pages it has left out so far.
func (e *Encoder) Unchanged() int { return int(e.unchanged.Load()) }

// Encode appends the pages from first on, PartPages at most, to b and returns how many it took.
func (e *Encoder) Encode(b []byte, p *Pages, first int) ([]byte, int) {
	n := min(PartPages, p.Len()-first)
	e.entries = e.cache.claim(e.entries[:0], p.Frames[first:first+n], p.Recurring)
	defer clear(e.entries)
	return e.appendPart(b, p, first, e.entries), n
}

// EncodeAll encodes all pages, a large set with several threads, and calls emit with each part in order. A part is appended to
// what begin returns, which should have room for so many more bytes. begin may be called from several goroutines at once.
func (e *Encoder) EncodeAll(p *Pages, begin func(room int) []byte, emit func(part []byte)) {
	for first := 0; first < p.Len(); {
		threads := threadsFor(p.Len() - first)
		n := min(p.Len()-first, PartPages)
		if threads > 1 {
			n = threads * threadPages
		}
		e.encodeBatch(p, first, n, threads, begin, emit)
		first += n
	}
	p.parts = slices.DeleteFunc(p.parts, func(room []byte) bool { return room == nil })
}

// encodeBatch encodes n pages from first on. Each thread takes every threads-th part.
func (e *Encoder) encodeBatch(p *Pages, first, n, threads int, begin func(room int) []byte, emit func(part []byte)) {
	e.entries = e.cache.claim(e.entries[:0], p.Frames[first:first+n], p.Recurring)
	defer clear(e.entries)
	parts := make([][]byte, (n+PartPages-1)/PartPages)
	encode := func(thread int) {
		for i := thread; i < len(parts); i += threads {
			entries := e.entries[i*PartPages : min((i+1)*PartPages, n)]
			parts[i] = e.appendPart(begin(4+len(entries)*(8+PageBytes)), p, first+i*PartPages, entries)
			p.encoded(first + i*PartPages)
		}
	}
	var others sync.WaitGroup
	for thread := 1; thread < threads; thread++ {
		others.Go(func() { encode(thread) })
	}
	encode(0)
	others.Wait()
	for _, part := range parts {
		emit(part)
	}
}

// appendPart appends the pages from first on, one for each of their entries in the cache.
func (e *Encoder) appendPart(b []byte, p *Pages, first int, entries []*cachedPage) []byte {
	var sent [PartPages]uint16
	n := 0
	for i, entry := range entries {
		cached := entry != nil && entry.valid
		unchanged := p.isUnchanged(first+i) || cached && bytes.Equal(entry.content[:], p.Page(first+i))
		if !unchanged {
			sent[n] = uint16(i)
			n++
		} else if cached {
			entry.referenced = true
		}
	}
	e.unchanged.Add(int64(len(entries) - n))
	b = binary.LittleEndian.AppendUint32(b, uint32(n))
	heads := len(b)
	for _, i := range sent[:n] {
		b = binary.LittleEndian.AppendUint64(b, uint64(p.Frames[first+int(i)]))
	}
	for head, i := range sent[:n] {
		var form uint64
		b, form = appendPage(b, p.Page(first+int(i)), entries[i])
		b[heads+head*8+7] |= byte(form >> 56)
	}
	return b
}

// appendPage appends the content of a page and returns how it comes. entry may be nil.
func appendPage(b, page []byte, entry *cachedPage) ([]byte, uint64) {
	if entry != nil {
		if longer, ok := entry.appendDelta(b, page); ok {
			return longer, changed
		}
	}
	if isBlank(page) {
		return b, blank
	}
	return append(b, page...), 0
}

// appendRuns appends the words of page that differ from before; fits is false if that does not pay.
func appendRuns(b, before, page []byte) (_ []byte, fits bool) {
	start, runs := len(b), 0
	b = append(b, 0, 0)
	for w := nextDifference(before, page, 0); w < words; w = nextDifference(before, page, w) {
		first, room := w, (worthwhile-(len(b)-start)-4)/wordBytes
		for w++; w < words && w-first <= room && !same(before, page, w); w++ {
		}
		if w-first > room {
			return b, false
		}
		b = binary.LittleEndian.AppendUint16(b, uint16(first))
		b = binary.LittleEndian.AppendUint16(b, uint16(w-first))
		b = append(b, page[first*wordBytes:w*wordBytes]...)
		runs++
	}
	binary.LittleEndian.PutUint16(b[start:], uint16(runs))
	return b, true
}

// nextDifference returns the first word from w on in which two pages differ, or words. It skips equal blocks with bytes.Equal,
// which uses the processor's vector instructions.
func nextDifference(a, b []byte, w int) int {
	for w < words {
		at, end := w*wordBytes, (w+blockWords)*wordBytes
		switch {
		case w%blockWords == 0 && bytes.Equal(a[at:end], b[at:end]):
			w += blockWords
		case same(a, b, w):
			w++
		default:
			return w
		}
	}
	return words
}

// applyRuns writes runs, which are known to be well-formed, into a page.
func applyRuns(page, runs []byte) {
	for runs = runs[2:]; len(runs) > 0; {
		first, length := int(binary.LittleEndian.Uint16(runs)), int(binary.LittleEndian.Uint16(runs[2:]))
		n := copy(page[first*wordBytes:(first+length)*wordBytes], runs[4:])
		runs = runs[4+n:]
	}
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
func (c *Changes) Apply(i int, page []byte) { applyContent(page, c.forms[i], c.contents[i]) }

// applyContent writes a content that contentBytes has accepted into a page.
func applyContent(page []byte, form uint64, content []byte) {
	switch form {
	case blank:
		clear(page)
	case 0:
		copy(page, content)
	case changed:
		applyRuns(page, content)
	}
}
