package plug

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// bell rings when a guest sends a packet. It is a packet socket with room for a few, of which nobody reads more than a byte.
type bell struct {
	socket *os.File

	mu     sync.Mutex
	rung   bool
	waiter func() // nil: nobody waits
}

// packetType is where a filter finds which way a packet goes: SKF_AD_OFF + SKF_AD_PKTTYPE of uapi/linux/filter.h.
const packetType = 0xfffff000 + 4

// fromGuest takes the first byte of what enters dom0.
var fromGuest = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: packetType},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.PACKET_OUTGOING, Jt: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
}

// newBell listens at a card's end in dom0. It has rung, because the guest may have spoken before.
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
	return &bell{socket: os.NewFile(uintptr(s), "bell"), rung: true}, nil
}

// Spoke reports whether the guest has said something since it last did. If not, then is called as soon as the guest has.
// The bell rings a moment before the packet is in the plug, so in rare cases a mark comes between them.
func (b *bell) Spoke(then func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung {
		b.rung = false
		return true
	}
	if b.waiter == nil {
		go b.wait()
	}
	b.waiter = then
	return false
}

func (b *bell) wait() {
	raw, err := b.socket.SyscallConn()
	if err != nil || raw.Read(empty) != nil {
		return // the plug was removed
	}
	b.mu.Lock()
	then := b.waiter
	b.rung, b.waiter = true, nil
	b.mu.Unlock()
	then()
}

// empty empties the socket, unless the guest is faster, and reports whether it had anything. That the card went down counts too: it is said once.
func empty(socket uintptr) (had bool) {
	const most = 8
	for range most {
		if _, err := unix.Read(int(socket), make([]byte, 1)); errors.Is(err, unix.EAGAIN) {
			break
		}
		had = true
	}
	return had
}
