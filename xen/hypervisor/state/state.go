package state

import (
	"bytes"
	"runtime"
	"slices"
	"sync"

	"holdfast/engine/planted"
	"holdfast/xen/base/buffer"
)

// Frame is the number of a page in a guest's own view of its memory.
type Frame uint64

// PageBytes is the size of a page.
const PageBytes = 4096

// Shared reports whether a frame lies where guest and toolstack share single pages, near 4 GiB. The toolstack of the twin's host
// writes into those of the twin too.
func Shared(f Frame) bool { return f >= SharedFirst && f < SharedEnd }

// The frames of which Shared holds.
const (
	SharedFirst Frame = 0xfe000
	SharedEnd   Frame = 0x100000
)

// Pages are copies of pages of a guest's memory. The zero value has none.
type Pages struct {
	Frames []Frame
	// Absent is where the guest has no memory: holes, and what it has ballooned out or moved elsewhere.
	Absent []Range
	// Recurring says that the next checkpoint will have the same pages again, so that an Encoder should cache all of them.
	Recurring bool
	// Base, if set, is the Encoder that gets these pages next. AddAll then does not copy a page that equals the one in its cache.
	// Page must not be called once encoding has begun.
	Base *Encoder
	// Consume lets EncodeAll reuse the room of each part that it has encoded, but for the first KeptPages. So a checkpoint is not in
	// memory twice. The contents of the pages are gone afterwards.
	Consume bool

	parts     [][]byte           // room for PartPages pages each, in pooled buffers of the size that an encoded part has
	unchanged []*[PageBytes]byte // by page: its content in the cache of Base, or nil if it was copied; may be shorter than Frames
	roomy     int                // how often in a row most of the room was not needed
}

// Add copies a page.
func (p *Pages) Add(f Frame, page []byte) {
	p.Grow(1)
	p.Frames = append(p.Frames, f)
	copy(p.place(p.Len()-1), page)
}

// AddAll copies the pages of many frames. page returns the PageBytes of frames[i]; with a Base, no frame may occur twice.
// For a large set it is called from several
// goroutines at once. AddAll allocates no room that Grow or Prepare has made.
func (p *Pages) AddAll(frames []Frame, page func(i int) []byte) {
	if planted.On(planted.XenSkipsPage) {
		for i, f := range frames {
			// Only pages of a probe's patterns, whose first word alone changes. Without one of its kernel, a guest would merely crash.
			if b := page(i); f%1024 != 1 || !bytes.Equal(b[8:PageBytes-8], b[16:]) || b[8] != 0x80 || bytes.Equal(b[:8], b[8:16]) {
				p.Add(f, b)
			}
		}
		return
	}
	p.Grow(len(frames))
	first := p.Len()
	p.Frames = append(p.Frames, frames...)
	if p.Base != nil && first == 0 { // an earlier page of the same frame would change the cache
		p.unchanged = append(p.unchanged[:0], make([]*[PageBytes]byte, len(frames))...)
	}
	threads := threadsFor(len(frames))
	if threads == 1 {
		p.fill(first, 0, len(frames), page)
		return
	}
	var others sync.WaitGroup
	for t := 1; t < threads; t++ {
		others.Go(func() { p.fill(first, t*len(frames)/threads, (t+1)*len(frames)/threads, page) })
	}
	p.fill(first, 0, len(frames)/threads, page)
	others.Wait()
}

// fill copies page(i) to the place first+i, for each i from begin up to end.
func (p *Pages) fill(first, begin, end int, page func(i int) []byte) {
	for i := begin; i < end; i++ {
		at, content := first+i, page(i)[:PageBytes]
		if at < len(p.unchanged) {
			p.unchanged[at] = p.Base.cache.equal(p.Frames[at], content)
		}
		if !p.isUnchanged(at) {
			copy(p.place(at), content)
		}
	}
}

const (
	// threadPages is the least work that is worth waking another thread for: 4 MiB, in whole parts.
	threadPages = 4 * PartPages
	// maxThreads saturate the memory bus, and leave the other processors of a large dom0 to other guests.
	maxThreads = 4
)

// threadsFor returns how many goroutines should share the work on so many pages.
func threadsFor(pages int) int {
	if pages < 2*threadPages {
		return 1
	}
	return min(pages/threadPages, runtime.GOMAXPROCS(0), maxThreads)
}

// Page returns the content of the i-th page. The caller may change it.
func (p *Pages) Page(i int) []byte {
	if p.isUnchanged(i) {
		copy(p.place(i), p.unchanged[i][:])
		p.unchanged[i] = nil
	}
	return p.place(i)
}

func (p *Pages) place(i int) []byte {
	return p.parts[i/PartPages][i%PartPages*PageBytes:][:PageBytes:PageBytes]
}

// isUnchanged reports whether the i-th page was not copied, because the receiver has it.
func (p *Pages) isUnchanged(i int) bool { return i < len(p.unchanged) && p.unchanged[i] != nil }

// Len returns how many there are.
func (p *Pages) Len() int { return len(p.Frames) }

// Truncate forgets all pages but the first n. The absent ranges stay.
func (p *Pages) Truncate(n int) {
	kept := min(n, len(p.unchanged))
	clear(p.unchanged[kept:])
	p.Frames, p.unchanged = p.Frames[:n], p.unchanged[:kept]
}

// Grow makes room for n more pages, so that Add costs no time while a guest stands still.
func (p *Pages) Grow(n int) {
	for p.Room() < p.Len()+n {
		p.parts = append(p.parts, buffer.Get(MostBytes))
	}
	p.Frames = slices.Grow(p.Frames, n)
}

// Room returns how many pages fit without an allocation, including those that are there.
func (p *Pages) Room() int { return len(p.parts) * PartPages }

// Prepare forgets the pages and makes room for at least n. It writes to new room once, because the kernel provides memory only at
// the first write, and that takes far longer than the copy.
func (p *Pages) Prepare(n int) {
	p.forget()
	before := p.Room()
	p.Grow(n)
	for i := before; i < p.Room(); i++ {
		p.place(i)[0] = 0
		p.roomy = 0
	}
}

const (
	// usualRoom is how many bytes are kept however few are needed.
	usualRoom = 8 << 20
	// patience is how often in a row more than that has to be mostly unused before it is given back.
	patience = 64
)

// Reset forgets the pages. It keeps their room, but not for ever that of a single large checkpoint.
func (p *Pages) Reset() {
	if p.roomy++; p.Room() <= max(usualRoom/PageBytes, 4*p.Len()) {
		p.roomy = 0
	}
	if p.roomy == patience {
		*p = Pages{}
	}
	p.forget()
	p.Recurring, p.Base, p.Consume = false, nil, false
}

func (p *Pages) forget() {
	clear(p.unchanged)
	p.Frames, p.Absent, p.unchanged = p.Frames[:0], p.Absent[:0], p.unchanged[:0]
}

const (
	// KeptPages is the room that Consume leaves. The encoded parts of a checkpoint take the room of at most twice as many pages besides.
	KeptPages = maxThreads * PartPages
	keptParts = KeptPages / PartPages
)

// encoded gives up the room of the part that begins with page first, if Consume says so.
func (p *Pages) encoded(first int) {
	if part := first / PartPages; p.Consume && part >= keptParts {
		buffer.NewLease(p.parts[part]).Release()
		p.parts[part] = nil
	}
}

// Machine is all of a guest but its memory.
type Machine struct {
	Context []byte // processors and interrupt controllers, as the hypervisor has them
	Devices []byte // the device model's state; none for a guest without one
	// Said is what it has answered on each network card since the checkpoint before. Any of it may be missing.
	Said [][][]byte
	// Platform is what else the hypervisor keeps of it: CPU policy, parameters, the rate of its clock. Earlier versions send none.
	Platform []byte
	// Transparent is what a guest that did not suspend itself has set up with the hypervisor and its backends. Without it such a guest
	// cannot resume, so it must not be sent to a receiver that would ignore it.
	Transparent []byte
}
