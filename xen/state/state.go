package state

import (
	"bytes"
	"runtime"
	"slices"
	"sync"

	"holdfast/engine/planted"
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
	data      []byte
	roomy     int // how often in a row most of the room was not needed
}

// Add copies a page.
func (p *Pages) Add(f Frame, page []byte) {
	p.Frames = append(p.Frames, f)
	p.data = append(p.data, page...)
}

// AddAll copies the pages of many frames. page returns the PageBytes of frames[i]. For a large set it is called from several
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
	p.Frames, p.data = append(p.Frames, frames...), p.data[:len(p.data)+len(frames)*PageBytes]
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
		copy(p.Page(first+i), page(i)[:PageBytes])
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

// Page returns the content of the i-th page.
func (p *Pages) Page(i int) []byte { return p.data[i*PageBytes : (i+1)*PageBytes : (i+1)*PageBytes] }

// Len returns how many there are.
func (p *Pages) Len() int { return len(p.Frames) }

// Grow makes room for n more pages, so that Add costs no time while a guest stands still.
func (p *Pages) Grow(n int) {
	if need := len(p.data) + n*PageBytes; need > cap(p.data) {
		data := make([]byte, len(p.data), need)
		copy(data, p.data)
		p.data = data
	}
	p.Frames = slices.Grow(p.Frames, n)
}

// Room returns how many pages fit without an allocation, including those that are there.
func (p *Pages) Room() int { return cap(p.data) / PageBytes }

// Prepare forgets the pages and makes room for at least n. It writes to new room once, because the kernel provides memory only at
// the first write, and that takes far longer than the copy.
func (p *Pages) Prepare(n int) {
	p.Frames, p.Absent, p.data = p.Frames[:0], p.Absent[:0], p.data[:0]
	if n <= p.Room() {
		return
	}
	p.data, p.roomy = nil, 0 // the collector may take the old room first
	p.Grow(n)
	for at, room := 0, p.data[:cap(p.data)]; at < len(room); at += PageBytes {
		room[at] = 0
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
	if p.roomy++; cap(p.data) <= max(usualRoom, 4*len(p.data)) {
		p.roomy = 0
	}
	if p.roomy == patience {
		*p = Pages{}
	}
	p.Frames, p.Absent, p.Recurring, p.data = p.Frames[:0], p.Absent[:0], false, p.data[:0]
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
