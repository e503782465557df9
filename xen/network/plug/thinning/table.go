package thinning

import (
	"runtime"
	"sync/atomic"
)

// slotBits determines the size of the table. A new connection takes the slot of its hash, and the earlier one there is no longer
// thinned. So no traffic can make the table grow.
const (
	slotBits = 10
	slots    = 1 << slotBits
)

// table is the memory that the programs share with the Thinner.
type table struct {
	// changed has a word for each 8 slots. The programs set a slot's byte in it when the next mark has to look at the slot.
	changed [slots / 8]atomic.Uint64
	slots   [slots]slot
}

// slot is one TCP connection.
type slot struct {
	download, upload stream
	withheld         withheldAck
}

// stream is one direction of a connection. A SYN of its sender resets it.
type stream struct {
	// The programs write these.
	key    atomic.Uint64 // the connection's ports, and a digest of its addresses
	opened atomic.Uint32 // 1: syn is new
	sent   atomic.Uint32 // the sequence number after the newest data of a download
	acked  atomic.Uint32 // the highest acknowledgement number
	syn    [longestTCPHeader]byte

	// The Thinner writes these.
	released [2]atomic.Uint64 // of a download: the newest packed spans, within which ACKs are dropped
	tail     atomic.Uint32    // of a download: the bytes at the end of a span whose ACK the receiver may delay
	mode     atomic.Uint32    // of an upload
}

// release notes what has left of a download. The span before it stays, because overlapping checkpoints can be released faster than the
// client acknowledges. An empty span clears both: it may stand for retransmissions, whose ACKs must pass.
func (s *stream) release(newest span) {
	before := s.released[0].Load()
	if newest.length == 0 {
		before = 0
	}
	s.released[1].Store(before)
	s.released[0].Store(newest.pack())
}

// The modes of an upload.
const (
	passAll   = iota
	passFirst // the program changes to withhold after one ACK
	withhold
)

// span is a range of sequence numbers.
type span struct{ from, length uint32 }

// pack returns it as one word, so that the program never sees half of a change.
func (s span) pack() uint64 { return uint64(s.from)<<32 | uint64(s.length) }

// withheldAck is the guest's newest ACK of an upload. Whoever changes state to locked may use the other fields.
type withheldAck struct {
	state                          atomic.Uint32
	hasVLAN, vlanProtocol, vlanTCI uint32 // as in struct __sk_buff
	length                         uint32
	frame                          [ethernetHeader + ipv6Header + timestampedHeader]byte
}

// The states of a withheldAck.
const (
	empty = iota
	full
	locked
)

// lockAttempts bounds the wait for a program on another CPU, which has the lock for a few dozen instructions. If that CPU is stalled,
// the ACK waits for the next mark.
const lockAttempts = 100

// take removes the ACK and returns its frame, or nil if there is none.
func (w *withheldAck) take() []byte {
	for range lockAttempts {
		if w.state.Load() == empty {
			return nil
		}
		if w.state.CompareAndSwap(full, locked) {
			defer w.state.Store(empty)
			return w.restore()
		}
		runtime.Gosched()
	}
	return nil
}
