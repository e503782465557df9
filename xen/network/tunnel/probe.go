package tunnel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// probePort is where a daemon echoes probes, inside WireGuard. They use UDP so that a firewall treats them like VXLAN.
	probePort = 9476
	// probeBytes is an ordinary guest's largest packet with the headers of Ethernet, a VLAN and VXLAN. So a probe is fragmented where
	// that packet would be, and finds a network that drops fragments.
	probeBytes = frame + 14 + 4 + 8
)

// Probe implements hypervisor.WireGuard.
func (h *Host) Probe(ctx context.Context, peer netip.Addr) error {
	dialer := net.Dialer{Control: bindToDevice}
	conn, err := dialer.DialContext(ctx, "udp6", netip.AddrPortFrom(peer, probePort).String())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	probe := make([]byte, probeBytes)
	if _, err := conn.Write(probe); err != nil {
		return err
	}
	_, err = conn.Read(probe)
	return err
}

// answerProbes echoes probes on the device with an index, unless it does so already.
func (h *Host) answerProbes(index int) error {
	if h.answers != nil && h.index == index {
		return nil
	}
	_ = h.stopAnswering() // its device is gone
	listener := net.ListenConfig{Control: bindToDevice}
	conn, err := listener.ListenPacket(context.Background(), "udp6", ":"+strconv.Itoa(probePort))
	if err != nil {
		return fmt.Errorf("answer probes on %s: %w", Device, err)
	}
	h.answers, h.index = conn, index
	go echo(conn.(*net.UDPConn))
	return nil
}

func echo(conn *net.UDPConn) {
	probe := make([]byte, probeBytes)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(probe)
		if err != nil {
			return
		}
		// Go's cache of zones may be older than the device, and the socket needs none. A lost answer is noticed by the sender.
		_, _ = conn.WriteToUDPAddrPort(probe[:n], netip.AddrPortFrom(from.Addr().WithZone(""), from.Port()))
	}
}

func (h *Host) stopAnswering() error {
	if h.answers == nil {
		return nil
	}
	err := h.answers.Close()
	h.answers = nil
	return err
}

func bindToDevice(_, _ string, conn syscall.RawConn) (err error) {
	if failure := conn.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), Device) }); failure != nil {
		return failure
	}
	return err
}
