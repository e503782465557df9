package plug

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/nonblock"
)

// bell rings when a guest sends a packet. It is a packet socket with room for the headers of a few. The kernel drops the rest of a
// burst without waking anybody.
//
// The socket has a second job, so it must stay open even while nobody listens. The packets of xen-netback refer to the guest's own
// pages, and keep their slots in its transmit ring until they are freed: about 14 large ones in the plug would stop the guest from
// sending. But Linux copies such a packet before it offers it to a packet socket (skb_orphan_frags_rx in deliver_skb), whether or
// not the socket takes it, and that returns the slots.
type bell struct {
	socket *os.File
	raw    syscall.RawConn

	mu      sync.Mutex
	rung    bool
	waiter  func() // nil: nobody waits
	reading bool   // a goroutine is in wait
	headers *nonblock.Batch
	traffic traffic
	told    bool // Spoke has reported output since the last mark
	asked   bool // OnlyAcks was called since then
}

// packetType is where a filter finds which way a packet goes: SKF_AD_OFF + SKF_AD_PKTTYPE of uapi/linux/filter.h.
const packetType = 0xfffff000 + 4

// fromGuest takes the headers of what enters dom0.
var fromGuest = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: packetType},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.PACKET_OUTGOING, Jt: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: headerSize},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
}

// newBell listens at a NIC's end in dom0. It has rung, because the guest may have spoken before.
func newBell(device int) (*bell, error) {
	s, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	_ = unix.SetsockoptInt(s, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1) // cheaper than the filter, from Linux 4.20 on
	if err := errors.Join(
		unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_RCVBUF, 0),
		unix.SetsockoptSockFprog(s, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(fromGuest)), Filter: &fromGuest[0]}),
		unix.Bind(s, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: device}),
	); err != nil {
		return nil, errors.Join(err, unix.Close(s))
	}
	b := &bell{socket: os.NewFile(uintptr(s), "bell"), rung: true, headers: nonblock.NewBatch(mostHeaders, headerSize)}
	b.traffic.unknown()
	if b.raw, err = b.socket.SyscallConn(); err != nil {
		return nil, errors.Join(err, b.socket.Close())
	}
	return b, nil
}

// HasOutput reports whether the guest has said something since it last did. If not, then is called as soon as the guest has.
// The mark that follows a report counts as covering all that came before it. But the bell rings a moment before a packet is in the plug,
// so in rare cases that mark comes between them, and it takes one more.
func (b *bell) HasOutput(then func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung {
		b.rung, b.told = false, true
		return true
	}
	if !b.reading {
		b.reading = true
		go b.wait()
	}
	b.waiter = then
	return false
}

// OnlyAcks reports whether all that Spoke has reported since the last mark are TCP acknowledgements that no sender is waiting for.
func (b *bell) OnlyAcks() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked = true
	b.traffic.notAcks = b.traffic.notAcks || b.overflowed()
	return !b.traffic.notAcks
}

// Streaming reports whether the packets for which the bell has rung since the last mark belong to bulk TCP transfers from the guest.
// They are the first of a burst, so other output may wait behind them.
func (b *bell) Streaming() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.traffic.notStreams
}

// reset forgets what the guest has sent so far, because a mark is about to cover it. Otherwise the tail of a burst would ring the bell
// again, for a barrier or checkpoint that releases nothing. Without a report it forgets nothing: no further mark would follow for a packet
// that this one overtakes.
func (b *bell) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.told {
		return
	}
	_ = b.raw.Control(func(socket uintptr) { b.drain(socket) }) // it fails only if the plug was removed
	if b.asked {
		b.overflowed()
	}
	b.rung, b.told, b.asked = false, false, false
	b.traffic.reset()
}

// bind has the bell listen for a protocol below 256. That fails only if the NIC or the plug is gone.
func (b *bell) bind(device int, protocol uint16) {
	_ = b.raw.Control(func(socket uintptr) {
		_ = unix.Bind(int(socket), &unix.SockaddrLinklayer{Protocol: protocol << 8, Ifindex: device})
	})
}

// ring reports output that the socket has not seen.
func (b *bell) ring() {
	b.mu.Lock()
	then := b.waiter
	b.rung, b.waiter = true, nil
	b.traffic.unknown()
	b.mu.Unlock()
	if then != nil {
		then()
	}
}

func (b *bell) wait() {
	var then func()
	err := b.raw.Read(func(socket uintptr) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		if !b.drain(socket) {
			return false
		}
		then, b.rung, b.waiter, b.reading = b.waiter, true, nil, false
		return true
	})
	if err == nil && then != nil { // else the plug was removed, or ring has come first
		then()
	}
}

// drain empties the socket, and reports whether it had anything. That the NIC went down counts too: it is said once.
func (b *bell) drain(socket uintptr) (had bool) {
	_, err := b.headers.Receive(socket)
	if errors.Is(err, unix.EAGAIN) {
		return false
	}
	if err != nil {
		b.traffic.unknown()
	}
	for frame := range b.headers.Packets() {
		b.traffic.note(frame)
	}
	return true
}

// overflowed reports whether the socket has missed a packet since the last call.
func (b *bell) overflowed() bool {
	missed := true
	_ = b.raw.Control(func(socket uintptr) {
		stats, err := unix.GetsockoptTpacketStats(int(socket), unix.SOL_PACKET, unix.PACKET_STATISTICS)
		missed = err != nil || stats.Drops > 0
	})
	return missed
}

const (
	// headerSize is enough for Ethernet with VLAN tags, IP with options, and TCP without its options.
	headerSize = 128
	// mostHeaders is more than the smallest receive buffer holds.
	mostHeaders = 8
)
