package mirroring

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/tunnel"
)

const (
	// most is how many questions are kept: those of the time between two checkpoints.
	most = 4096
	// room is what the kernel may need for so many, in bytes.
	room = most << 10
)

// Receiver is where the guest's twin is. It hears the other end of a tunnel, and the networks here while the guest connects its NIC. It is for one goroutine.
type Receiver struct {
	guest  net.HardwareAddr
	end    string // of the tunnel; empty: none
	tunnel int    // a socket; -1: none
	bridge int    // another one, for what its ports receive; -1: none
	ports  []int
	heard  [][]byte // the oldest first, as the sockets give and take frames
	old    int      // so many of them came before the last checkpoint
	buffer [2 * largest]byte
}

// head is what the kernel puts before a frame, and wants there: struct virtio_net_hdr of uapi/linux/virtio_net.h. It says what is still to be
// done for the checksum, which a frame between two guests of a host never gets.
const head = 10

// inlet is the name of the tunnel's end at the twin's host.
func inlet(number uint32) string { return fmt.Sprintf("%s%d", inlets, number) }

const inlets = "hfy"

// New returns one without a tunnel. The guest has an address on its NIC.
func New(guest net.HardwareAddr) *Receiver { return &Receiver{guest: guest, tunnel: -1, bridge: -1} }

// Listen begins to listen to a tunnel for what clients ask a guest, whose twin has that NIC.
func Listen(t tunnel.Tunnel, nic string, guest net.HardwareAddr) (*Receiver, error) {
	twin, err := netlink.LinkByName(nic)
	if err != nil {
		return nil, fmt.Errorf("receive mirrored packets on %s: %w", nic, err)
	}
	e := New(guest)
	e.end = inlet(t.Number)
	end, _, err := t.Open(e.end, nil)
	if err == nil {
		err = turn(end, twin)
	}
	if err == nil {
		e.tunnel, err = open(end.Attrs().Index, nil, room)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("receive a guest's mirrored packets: %w", err), e.Close())
	}
	return e, nil
}

// open returns a socket for what comes to a device that the filter lets through; device 0 is all of them.
func open(device int, filter []bpf.Instruction, room int) (int, error) {
	s, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, err
	}
	err = unix.SetsockoptInt(s, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1)
	if err == nil {
		err = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, room)
	}
	if err == nil && filter != nil {
		err = attach(s, filter)
	}
	if err == nil {
		err = unix.Bind(s, &unix.SockaddrLinklayer{Protocol: network(unix.ETH_P_ALL), Ifindex: device})
	}
	if err != nil {
		return -1, errors.Join(err, unix.Close(s))
	}
	return s, nil
}

func attach(socket int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
}

// network returns a number in the order of bytes that packets have.
func network(n uint16) uint16 { return n<<8 | n>>8 }

// Forget is called with each checkpoint, and forgets what was asked before the last but one. The guest has seen that. What came later may
// have waited for the guest when the checkpoint was taken.
func (e *Receiver) Forget() {
	e.heard = append(e.heard[:0], e.heard[e.old:]...)
	e.old = len(e.heard)
	e.hear()
}

// hear takes what came through the tunnel since. The kernel has kept it, and nobody was woken for it.
func (e *Receiver) hear() {
	e.take(e.tunnel, func(frame []byte, _ int) bool { return bytes.HasPrefix(frame, e.guest) })
}

// take takes what a socket has of what is wanted.
func (e *Receiver) take(socket int, wanted func(frame []byte, device int) bool) {
	for socket >= 0 {
		n, from, err := unix.Recvfrom(socket, e.buffer[:], unix.MSG_TRUNC)
		if err != nil {
			return // that is all
		}
		if n <= head || n > len(e.buffer) || len(e.heard) >= most {
			continue
		}
		if at, ok := from.(*unix.SockaddrLinklayer); ok && wanted(e.buffer[head:n], at.Ifindex) {
			e.heard = append(e.heard, bytes.Clone(e.buffer[:n]))
		}
	}
}

// Repeat asks the guest on a NIC again, and returns how much that was. Its clients get again what it said before its checkpoint. done is false as long as
// nobody listens there.
func (e *Receiver) Repeat(nic string, said [][]byte) (questions int, done bool, err error) {
	link, err := netlink.LinkByName(nic)
	if err != nil {
		return 0, false, err
	}
	const connected = unix.IFF_LOWER_UP | unix.IFF_RUNNING // its queue and its bridge work only with the second one
	if link.Attrs().RawFlags&connected != connected {      // the guest has not connected its NIC yet
		_ = e.stay(link) // without it what comes now is lost, and clients repeat it; what was heard before stays
		return 0, false, nil
	}
	e.hear()
	e.arrived()
	e.answer(said)
	if len(e.heard) == 0 {
		return 0, true, nil
	}
	s := max(e.tunnel, e.bridge) // whichever there is
	to := &unix.SockaddrLinklayer{Ifindex: link.Attrs().Index, Halen: uint8(len(e.guest))}
	for _, frame := range e.heard {
		if err := unix.Sendto(s, frame, 0, to); err != nil {
			return 0, true, fmt.Errorf("replay packets to the guest on %s: %w", nic, err)
		}
	}
	return len(e.heard), true, nil
}

// Close ends all listening.
func (e *Receiver) Close() error {
	err := e.Leave()
	if e.tunnel >= 0 {
		err = errors.Join(err, unix.Close(e.tunnel))
		e.tunnel = -1
	}
	if e.end == "" {
		return err
	}
	if end, missing := netlink.LinkByName(e.end); missing == nil {
		err = errors.Join(err, netlink.LinkDel(end))
	}
	return err
}

// Sweep ends what earlier programs listened to.
func Sweep() error {
	links, err := netdev.List()
	if err != nil {
		return fmt.Errorf("list the receivers of mirrored packets: %w", err)
	}
	for _, link := range links {
		if strings.HasPrefix(link.Attrs().Name, inlets) {
			err = errors.Join(err, netlink.LinkDel(link))
		}
	}
	return err
}
