package hypercall

import (
	"bytes"
	"errors"
	"iter"
	"math/bits"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/privcmd"
	"holdfast/xen/hypervisor/state"
)

// Batch is how many frames Map and Populate take at once.
const Batch = 1024

// The operations of memory_op and hvm_op, and the parameter that tells of drivers for Xen.
const (
	memoryPopulate = 6
	memoryMaxFrame = 14
	schedShutdown  = 4 // SCHEDOP_remote_shutdown
	hvmGetParam    = 1
	paramCallback  = 0
)

// Bitmap has a bit for every frame of a domain.
type Bitmap struct {
	memory []byte
	frames uint64
}

// NewBitmap returns one for so many frames. Free gives its memory back.
func NewBitmap(frames uint64) (*Bitmap, error) {
	size := (frames/8 + 2*state.PageBytes) &^ (state.PageBytes - 1)
	memory, err := privcmd.Buffer(int(size))
	if err != nil {
		return nil, err
	}
	return &Bitmap{memory: memory, frames: frames}, nil
}

// Len returns for how many frames it has bits.
func (b *Bitmap) Len() uint64 { return b.frames }

// Free gives the memory back; the bitmap must not be used any more.
func (b *Bitmap) Free() error { return unix.Munmap(b.memory) }

// Set sets the bit of a frame, which must be below Len.
func (b *Bitmap) Set(f state.Frame) {
	word := b.memory[f/64*8:]
	order.PutUint64(word, order.Uint64(word)|1<<(f%64))
}

// Frames appends the frames whose bits are set to list, in rising order.
func (b *Bitmap) Frames(list []state.Frame) []state.Frame { return slices.AppendSeq(list, b.All()) }

// emptyBlock is compared with vector instructions, several times faster than word by word. A large guest's bitmap has little else.
var emptyBlock [1024]byte

// All yields the frames whose bits are set, in rising order.
func (b *Bitmap) All() iter.Seq[state.Frame] {
	return func(yield func(state.Frame) bool) {
		for first := uint64(0); first < b.frames; first += 8 * uint64(len(emptyBlock)) {
			block := b.memory[first/8:][:len(emptyBlock)]
			if bytes.Equal(block, emptyBlock[:]) {
				continue
			}
			for at := 0; at < len(block); at += 8 {
				for w := order.Uint64(block[at:]); w != 0; w &= w - 1 {
					if f := first + uint64(at*8+bits.TrailingZeros64(w)); f >= b.frames || !yield(state.Frame(f)) {
						return
					}
				}
			}
		}
	}
}

// Frames returns how many frames a domain's memory reaches over, holes included.
func (x *Xen) Frames(d Domain) (uint64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	clear(x.args[:16])
	order.PutUint16(x.args, uint16(d))
	highest, err := x.call(callMemory, memoryMaxFrame, address(x.args))
	if err != nil {
		return 0, failed("ask for its highest frame", d, err)
	}
	return uint64(highest) + 1, nil
}

// Mapping is memory of a domain in this process.
type Mapping struct {
	memory  []byte
	missing []bool
}

// Map makes up to Batch frames of a domain readable here, or writable. Unmap ends it; only then does the hypervisor note a
// written frame as changed.
func (x *Xen) Map(d Domain, frames []state.Frame, write bool) (*Mapping, error) {
	if len(frames) == 0 || len(frames) > Batch {
		return nil, failed("map its memory", d, errors.New("a mapping has 1 to 1024 frames"))
	}
	protection := unix.PROT_READ
	if write {
		protection |= unix.PROT_WRITE
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	numbers, results := x.data[:8*len(frames)], x.data[8*Batch:12*Batch]
	for i, f := range frames {
		order.PutUint64(numbers[i*8:], uint64(f))
	}
	memory, err := x.device.Map(uint16(d), numbers, results, protection)
	if err != nil {
		return nil, failed("map its memory", d, err)
	}
	m := &Mapping{memory: memory, missing: make([]bool, len(frames))}
	for i := range frames {
		m.missing[i] = order.Uint32(results[i*4:]) != 0
	}
	return m, nil
}

// Page returns the memory of the i-th frame, or nil if the domain has none there.
func (m *Mapping) Page(i int) []byte {
	if m.missing[i] {
		return nil
	}
	return m.memory[i*state.PageBytes : (i+1)*state.PageBytes : (i+1)*state.PageBytes]
}

// Unmap ends the mapping; no Page of it may be used any more.
func (m *Mapping) Unmap() error { return unix.Munmap(m.memory) }

// Populate gives a domain memory at up to Batch frames that it lacks, and returns how many it got.
func (x *Xen) Populate(d Domain, frames []state.Frame) (int, error) {
	n, err := x.reserve(memoryPopulate, d, frames)
	if err != nil {
		return 0, failed("give it memory", d, err)
	}
	return n, nil
}

// HasDrivers reports whether the guest has told Xen how to interrupt it, as one with Xen's drivers does.
func (x *Xen) HasDrivers(d Domain) (bool, error) {
	callback, err := x.param(hvmGetParam, d, paramCallback, 0)
	if err != nil {
		return false, failed("ask for its drivers", d, err)
	}
	return callback != 0, nil
}

// Suspend makes a guest stand still without its help, after the emulated input and output under way has ended. Info tells when.
func (x *Xen) Suspend(d Domain) error { return x.shutDown("suspend", d, Suspended) }

// Crash ends a guest as if its kernel had given up. One that is suspended stays so.
func (x *Xen) Crash(d Domain) error { return x.shutDown("crash", d, Crashed) }

func (x *Xen) shutDown(what string, d Domain, reason Reason) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	clear(x.args[:8])
	order.PutUint16(x.args, uint16(d))
	order.PutUint32(x.args[4:], uint32(reason))
	if _, err := x.call(callSched, schedShutdown, address(x.args)); err != nil {
		return failed(what, d, err)
	}
	return nil
}
