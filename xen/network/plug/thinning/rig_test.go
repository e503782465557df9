package thinning

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// rig has a guest, its host and a client in three network namespaces. The test itself carries the frames between host and client, so it
// needs no sch_plug: the queue of a TAP device holds the guest's output.
//
//	guest: eth0 ── host: vif ── redirect ──► TAP "queue" ──► test ──► client: TAP "eth0"
//	               vif ◄── redirect ─── TAP "queue" ◄── test ◄──
type rig struct {
	*testing.T
	*Thinner
	inGuest, inClient func(func())
	nic, queue        int            // indices of devices
	lastPort          layers.TCPPort // see open
	// File descriptors.
	queueTAP, clientTAP int
}

// onRig runs a test in the host's namespace, with a Thinner.
func onRig(t *testing.T, test func(*rig)) {
	netns.Need(t)
	inHost := netns.Host(t, "hf-thin-host")
	r := &rig{T: t, inGuest: netns.Host(t, "hf-thin-guest"), inClient: netns.Host(t, "hf-thin-client")}
	inHost(func() { r.queueTAP = r.openTAP("queue") })
	r.inClient(func() { r.clientTAP = r.openTAP("eth0") })
	netns.Sh(t, `
ip -n hf-thin-host link add vif type veth peer name eth0 netns hf-thin-guest
ip -n hf-thin-host link set queue addrgenmode none txqueuelen 20000
ip -n hf-thin-host link set vif addrgenmode none
ip -n hf-thin-guest link set eth0 addrgenmode none
ip -n hf-thin-client link set eth0 addrgenmode none txqueuelen 20000
ip -n hf-thin-host link set queue up
ip -n hf-thin-host link set vif up
ip -n hf-thin-guest link set eth0 up
ip -n hf-thin-client link set eth0 up
tc -n hf-thin-host qdisc add dev vif clsact
tc -n hf-thin-host filter add dev vif ingress u32 match u32 0 0 action mirred egress redirect dev queue
tc -n hf-thin-host qdisc add dev queue clsact
tc -n hf-thin-host filter add dev queue ingress u32 match u32 0 0 action mirred egress redirect dev vif`)
	var err error
	inHost(func() {
		r.nic, r.queue = r.index("vif"), r.index("queue")
		if r.Thinner, err = New(r.nic, r.queue); err == nil {
			defer func() { r.Close() }()
			test(r)
		}
	})
	if errors.Is(err, os.ErrPermission) && !errors.As(err, new(*ebpf.VerifierError)) || errors.Is(err, ebpf.ErrNotSupported) || errors.Is(err, unix.ENOENT) {
		netns.Unsupported(t, "the kernel cannot thin ACKs:", err)
	}
	require.NoError(t, err, fmt.Sprintf("%+v", errors.Unwrap(err)))
}

func (r *rig) index(device string) int {
	link, err := net.InterfaceByName(device)
	require.NoError(r, err)
	return link.Index
}

// own closes a file descriptor with the test.
func (r *rig) own(fd int, err error) int {
	require.NoError(r, err)
	r.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

func (r *rig) openTAP(name string) int {
	fd := r.own(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0))
	request, err := unix.NewIfreq(name)
	require.NoError(r, err)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	require.NoError(r, unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	return fd
}

// packetSocket sends on a device, and gets what arrives there.
func (r *rig) packetSocket(device string) int {
	fd := r.own(unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0))
	require.NoError(r, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: r.index(device)}))
	require.NoError(r, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 1<<20))
	return fd
}

// drain returns the frames that wait at a file descriptor.
func (r *rig) drain(fd int) (frames [][]byte) {
	for {
		frame := make([]byte, 1600)
		n, err := unix.Read(fd, frame)
		if errors.Is(err, unix.EAGAIN) {
			return frames
		}
		require.NoError(r, err)
		frames = append(frames, frame[:n])
	}
}

func (r *rig) write(fd int, frame []byte) {
	_, err := unix.Write(fd, frame)
	require.NoError(r, err)
}

// mark ends an epoch, and returns its output.
func (r *rig) mark() [][]byte {
	r.Mark()
	return r.drain(r.queueTAP)
}
