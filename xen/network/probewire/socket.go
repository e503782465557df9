package probewire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/xen/network/netprobe"
)

const (
	// snapLength is as much of a frame as package netprobe reads.
	snapLength = 64
	typeAt     = 12
	vlanIDMask = 0xfff
	// controlPriority is TC_PRIO_CONTROL of uapi/linux/pkt_sched.h, which lets a probe overtake the guests' traffic.
	controlPriority = 7
	// maxFrames ends the reading of a socket that is flooded.
	maxFrames = 4096
	// fewFrames cannot fill the socket for probes, even if each takes 64 KiB of its buffer.
	fewFrames = 32
)

// tap has the sockets of one uplink. They see frames before the bridge does. The runtime does not poll them, so a frame wakes nobody.
type tap struct {
	probes socket // also the answers to ARP probes
	// Other ARP packets only serve to find neighbours. A sample is enough, and a storm of them must not crowd out probes.
	arp socket
}

func openTap(device int) (t tap, err error) {
	if t.probes, err = openSocket(device, filter(snapLength, 0), 2<<20); err != nil {
		return tap{}, err
	}
	if t.arp, err = openSocket(device, filter(0, snapLength), 32<<10); err != nil {
		t.probes.close()
	}
	return t, err
}

func (t tap) close() {
	t.probes.close()
	t.arp.close()
}

// filter returns a program that keeps so many bytes of the frames for each of a tap's sockets. The kernel has already moved their
// VLAN tag into the metadata.
func filter(ofProbes, ofARP uint32) []unix.SockFilter {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: typeAt},
		{Code: jumpIfEqual, K: netprobe.EtherType, Jt: 3},
		{Code: jumpIfEqual, K: unix.ETH_P_ARP, Jf: 4},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: netprobe.TargetIPAt},
		{Code: jumpIfEqual, K: 0, Jf: 1},
		{Code: unix.BPF_RET, K: ofProbes},
		{Code: unix.BPF_RET, K: ofARP},
		{Code: unix.BPF_RET, K: 0},
	}
}

// socket never blocks. The calls of each round bypass Go's scheduler, for the reason that package nonblock gives.
type socket int

func openSocket(device int, program []unix.SockFilter, bufferBytes int) (socket, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open a packet socket: %w", err)
	}
	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	err = errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferBytes),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, controlPriority),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: device, Protocol: allProtocols}),
	)
	if err != nil {
		socket(fd).close()
		return 0, fmt.Errorf("set up a packet socket: %w", err)
	}
	return socket(fd), nil
}

func (s socket) close() { _ = unix.Close(int(s)) }

// listenTo has the NIC accept one more address while the socket is open. A bond need not make all of its members promiscuous.
func (s socket) listenTo(device int, address netprobe.MAC) {
	request := unix.PacketMreq{Ifindex: int32(device), Type: unix.PACKET_MR_UNICAST, Alen: uint16(len(address))}
	copy(request.Address[:], address[:])
	// If that fails, the member is reported for its lost probes.
	_ = unix.SetsockoptPacketMreq(int(s), unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, &request)
}

// bound reports whether the socket still has its device. One that left the namespace and came back may have the same index.
func (s socket) bound() bool {
	address, _ := unix.Getsockname(int(s))
	link, is := address.(*unix.SockaddrLinklayer)
	return is && link.Ifindex > 0
}

func (s socket) send(frame []byte, tag uint16) {
	if tag != 0 {
		frame = slices.Insert(frame, typeAt, binary.BigEndian.AppendUint32(nil, unix.ETH_P_8021Q<<16|uint32(tag))...)
	}
	// A NIC that takes no frames is what the partner will notice.
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(s), uintptr(unsafe.Pointer(&frame[0])), uintptr(len(frame)))
}

// drain delivers the frames that wait, and returns their number.
func (s socket) drain(deliver func(frame []byte, tag uint16)) (count int) {
	var frame [snapLength]byte
	var control struct {
		_ unix.Cmsghdr
		unix.TpacketAuxdata
	}
	for range maxFrames {
		message := unix.Msghdr{Iov: &unix.Iovec{Base: &frame[0], Len: snapLength}, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&control))}
		message.SetControllen(int(unsafe.Sizeof(control)))
		size, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, uintptr(s), uintptr(unsafe.Pointer(&message)), 0)
		if errno == unix.ENETDOWN { // it is reported once, ahead of any frames
			continue
		}
		if errno != 0 {
			break
		}
		deliver(frame[:size], control.Vlan_tci&vlanIDMask) // 0 without a tag
		count++
	}
	return count
}

// overrun reports whether the kernel has dropped frames since the last call.
func (s socket) overrun() bool {
	counts, err := unix.GetsockoptTpacketStats(int(s), unix.SOL_PACKET, unix.PACKET_STATISTICS)
	return err != nil || counts.Drops > 0
}
