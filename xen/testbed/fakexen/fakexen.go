// Package fakexen answers the hypercalls about one PVH guest's memory, so that packages capture and hypercall run without Xen. The guest
// is sparse: one of 256 GiB takes a few MiB.
//
// The dirty log follows paging_log_dirty_op in Xen's arch/x86/mm/paging.c, and copies and clears as many bytes as that does for a guest
// that has written everywhere. A lookup of a frame is only counted. Every other hypercall succeeds and does nothing.
package fakexen

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/privcmd"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor/state"
)

// Domain is the guest's number.
const Domain = 7

// Version is that of the domctl interface.
type Version uint32

// Since Xen 4.19 the dirty log marks a frame that gets memory.
const (
	Xen417 Version = 0x15
	Xen419 Version = 0x17
)

// A guest's RAM leaves out the last 256 MiB below 4 GiB.
const holeFirst, holeEnd state.Frame = 0xf0000, 0x100000

var order = binary.LittleEndian

// Guest is the domain, and the hypervisor around it.
type Guest struct {
	// Preempted is called when a hypercall has copied the log and has yet to count or reset it. Backends keep writing at that moment.
	Preempted func()

	t       testing.TB
	version Version
	memory  *os.File

	mu    sync.Mutex
	ram   state.Frame
	end   state.Frame
	given map[state.Frame]bool // up
	log   []byte
	dirty uint32
	work  Work
}

// Work is what the hypervisor has done.
type Work struct {
	Lookups  int // of frames
	LogReads int
	LogTime  time.Duration
}

// Start has hypercall.Open find a hypervisor whose guest has so many pages, until the test ends.
func Start(t testing.TB, version Version, pages state.Frame) *Guest {
	fd, err := unix.MemfdCreate("guest", unix.MFD_CLOEXEC)
	require.NoError(t, err)
	g := &Guest{t: t, version: version, memory: os.NewFile(uintptr(fd), "guest"), ram: pages, end: pages, given: map[state.Frame]bool{}}
	if pages > holeFirst {
		g.end += holeEnd - holeFirst
	}
	g.log = make([]byte, (g.end+7)/8)
	require.NoError(t, g.memory.Truncate(int64(g.end)*state.PageBytes))
	open, buffer := privcmd.Open, privcmd.Buffer
	privcmd.Open = func() (privcmd.Device, error) { return device{g}, nil }
	privcmd.Buffer = func(bytes int) ([]byte, error) {
		return unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
	}
	t.Cleanup(func() {
		privcmd.Open, privcmd.Buffer = open, buffer
		require.NoError(t, g.memory.Close())
	})
	return g
}

// Write stores a number at the start of a page.
func (g *Guest) Write(f state.Frame, value uint64) {
	_, err := g.memory.WriteAt(order.AppendUint64(nil, value), int64(f)*state.PageBytes)
	require.NoError(g.t, err)
	g.Touch(state.Range{First: f, End: f + 1})
}

// Touch writes to pages without changing them.
func (g *Guest) Touch(r state.Range) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for f := r.First; f < r.End; f++ {
		if g.log[f/8]>>(f%8)&1 == 0 {
			g.log[f/8] |= 1 << (f % 8)
			g.dirty++
		}
	}
}

// GiveUp takes the memory at a frame from the guest.
func (g *Guest) GiveUp(f state.Frame) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.given[f] = true
}

// Work returns what the hypervisor has done since the last call.
func (g *Guest) Work() (w Work) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w, g.work = g.work, Work{}
	return w
}

func (g *Guest) has(f state.Frame) bool {
	return f < g.end && (f < holeFirst || f >= holeEnd) && !g.given[f]
}

// Store returns a xenstore that agrees to everything.
func (g *Guest) Store() *xenstore.Store {
	here, there := net.Pipe()
	go func() {
		for head := make([]byte, 16); ; {
			if _, err := io.ReadFull(there, head); err != nil {
				return
			}
			_, _ = io.CopyN(io.Discard, there, int64(order.Uint32(head[12:]))) // the next read fails too
			_, _ = there.Write(append(order.AppendUint32(head[:12], 3), "OK\x00"...))
		}
	}()
	store := xenstore.Use(here)
	g.t.Cleanup(func() { require.NoError(g.t, store.Close()) })
	return store
}

type device struct{ *Guest }

func (device) Close() error { return nil }

// MapResource finds nothing, because a PVH guest has no I/O server.
func (device) MapResource(uint16, uint32, uint32, int, int) ([]byte, error) { return nil, unix.ENOENT }

func (d device) Map(_ uint16, frames, results []byte, protection int) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	memory, err := unix.Mmap(-1, 0, len(frames)/8*state.PageBytes, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	for i := 0; err == nil && i < len(frames)/8; i++ {
		order.PutUint32(results[i*4:], uint32(unix.EINVAL))
		if f := state.Frame(order.Uint64(frames[i*8:])); d.has(f) {
			order.PutUint32(results[i*4:], 0)
			page := unsafe.Pointer(&memory[i*state.PageBytes])
			_, err = unix.MmapPtr(int(d.memory.Fd()), int64(f)*state.PageBytes, page, state.PageBytes, protection, unix.MAP_SHARED|unix.MAP_FIXED)
		}
	}
	return memory, err
}

// at returns memory of a privcmd.Buffer.
func at(address, bytes uint64) []byte {
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&address)), bytes)
}

func (d device) Hypercall(request [6]uint64) (int, error) {
	const memoryOp, hvmOp, domctl = 12, 34, 36
	d.mu.Lock()
	defer d.mu.Unlock()
	switch request[0] {
	case memoryOp: // XENMEM_maximum_gpfn
		return int(d.end - 1), nil
	case hvmOp: // every parameter is set
		order.PutUint64(at(request[2], 16)[8:], 1)
	case domctl:
		return 0, d.domctl(at(request[1], 144))
	}
	return 0, nil
}

func (g *Guest) domctl(b []byte) error {
	const domainInfo, shadowOp, getContext, frameInfo, getPolicy = 5, 10, 33, 61, 82
	if Version(order.Uint32(b[4:])) != g.version {
		return unix.EACCES
	}
	switch body := b[16:]; order.Uint32(b) {
	case domainInfo:
		copy(body, b[8:10])
		order.PutUint64(body[8:], uint64(g.ram)-uint64(len(g.given)))
		order.PutUint64(body[16:], uint64(g.ram))
	case shadowOp:
		g.readLog(body)
	case getContext:
		order.PutUint32(body, state.PageBytes)
	case frameInfo:
		for frames := at(order.Uint64(body[8:]), 8*order.Uint64(body)); len(frames) > 0; frames = frames[8:] {
			kind := uint64(0xf << 28)
			if g.work.Lookups++; g.has(state.Frame(order.Uint64(frames))) {
				kind = 0
			}
			order.PutUint64(frames, kind)
		}
	case getPolicy:
		clear(body[:8])
	}
	return nil
}

func (g *Guest) readLog(op []byte) {
	const clean = 11
	cleans := order.Uint32(op) == clean
	if bitmap := order.Uint64(op[16:]); bitmap != 0 {
		began := time.Now()
		for into, from := at(bitmap, (order.Uint64(op[24:])+7)/8), g.log; len(into) > 0; {
			n := copy(into[:min(len(into), state.PageBytes)], from)
			if cleans {
				clear(from[:n])
			}
			into, from = into[n:], from[n:]
		}
		g.work.LogReads++
		g.work.LogTime += time.Since(began)
		if g.Preempted != nil {
			g.mu.Unlock()
			g.Preempted()
			g.mu.Lock()
		}
	}
	if order.PutUint32(op[36:], g.dirty); cleans {
		g.dirty = 0
	}
}
