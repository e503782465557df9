package nonblock

import (
	"iter"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Batch is the memory for receiving several packets with one recvmmsg(2). It is for one goroutine at a time.
type Batch struct {
	buffers  [][]byte
	messages []mmsghdr
	received int
}

// mmsghdr is the kernel's struct of that name.
type mmsghdr struct {
	unix.Msghdr
	length uint32
}

// NewBatch returns room for so many packets, of which the first size bytes are kept.
func NewBatch(packets, size int) *Batch {
	b := &Batch{buffers: make([][]byte, packets), messages: make([]mmsghdr, packets)}
	for i := range packets {
		b.buffers[i] = make([]byte, size)
		vector := &unix.Iovec{Base: &b.buffers[i][0]}
		vector.SetLen(size)
		b.messages[i].Msghdr = unix.Msghdr{Iov: vector, Iovlen: 1}
	}
	return b
}

// Receive replaces the packets by those that a socket has, as many as there is room for. The error is unix.EAGAIN if it has none.
func (b *Batch) Receive(socket uintptr) (packets int, err error) {
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, socket, uintptr(unsafe.Pointer(&b.messages[0])), uintptr(len(b.messages)), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		b.received = 0
		return 0, errno
	}
	b.received = int(n)
	return b.received, nil
}

// Packets yields the packets in their order. They are valid until the next Receive.
func (b *Batch) Packets() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range b.received {
			if !yield(b.buffers[i][:b.messages[i].length]) {
				return
			}
		}
	}
}
