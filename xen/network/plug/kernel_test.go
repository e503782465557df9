package plug

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// wire is a guest's NIC on the real kernel. Each of its frames carries a number.
type wire struct {
	*testing.T
	guest   netlink.Link
	out, in int // packet sockets
	next    byte
}

const testProtocol = 0x88b5 // IEEE 802, for local experiments

// onWire runs a test with a plug on a veth pair. It is skipped unless the kernel has sch_plug and sch_prio.
func onWire(t *testing.T, test func(*wire, *Plug)) {
	netns.Need(t)
	host := netns.Host(t, "hf-wire")
	netns.Sh(t, `
ip -n hf-wire link add vif7.0 type veth peer name guest
ip -n hf-wire link set vif7.0 up
ip -n hf-wire link set guest up`)
	supported := false
	host(func() {
		p, err := Insert("vif7.0", nil)
		if err != nil && strings.Contains(err.Error(), "(module") {
			return
		}
		require.NoError(t, err)
		if supported = p.Marks() == 2; !supported {
			return
		}
		w := &wire{T: t}
		w.guest, err = netlink.LinkByName("guest")
		require.NoError(t, err)
		w.out, w.in = w.socket("guest"), w.socket("vif7.0")
		test(w, p)
	})
	if !supported {
		netns.Unsupported(t, "the kernel lacks a module of the plug")
	}
}

// socket returns one that is bound to the protocol, and so gets a frame only after the plug.
func (w *wire) socket(device string) int {
	link, err := net.InterfaceByName(device)
	require.NoError(w, err)
	s, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	require.NoError(w, err)
	w.Cleanup(func() { _ = unix.Close(s) })
	require.NoError(w, unix.Bind(s, &unix.SockaddrLinklayer{Protocol: testProtocol>>8 | testProtocol&0xff<<8, Ifindex: link.Index}))
	return s
}

// send sends an epoch's frames and returns their numbers.
func (w *wire) send() []byte {
	numbers := w.transmit()
	w.expect(nil)
	return numbers
}

// transmit is send for frames that need not be held.
func (w *wire) transmit() (numbers []byte) {
	for range 40 { // more than an ifb takes at once
		frame := announcement(w.guest.Attrs().HardwareAddr)
		frame[12], frame[13], frame[14] = testProtocol>>8, testProtocol&0xff, w.next
		require.NoError(w, send(w.out, w.guest, frame))
		numbers, w.next = append(numbers, w.next), w.next+1
	}
	return numbers
}

// expect waits for these frames, and fails if another one follows soon.
func (w *wire) expect(numbers []byte) {
	w.Helper()
	var got []byte
	for {
		waitMS := 20
		if len(got) < len(numbers) {
			waitMS = 20_000
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(w.in), Events: unix.POLLIN}}, waitMS)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		require.NoError(w, err)
		if n == 0 {
			require.Equal(w, numbers, got)
			return
		}
		var frame [64]byte
		_, err = unix.Read(w.in, frame[:])
		require.NoError(w, err)
		got = append(got, frame[14])
	}
}

// epoch sends frames and marks them.
func (w *wire) epoch(p *Plug) []byte {
	numbers := w.send()
	require.NoError(w, p.Mark())
	return numbers
}

// restart is what a new daemon does.
func (w *wire) restart(old *Plug) *Plug {
	old.hangUp()
	p, err := Insert("vif7.0", nil)
	require.NoError(w, err)
	require.NoError(w, p.Hold())
	return p
}

func TestKernelReleasesOverlappingEpochsOneByOne(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		older := w.epoch(p)
		for range 6 {
			newer := w.epoch(p)
			n, err := p.qdiscs.queued(p.buffer.marks[1].band)
			require.NoError(t, err)
			require.GreaterOrEqual(t, n, len(newer))
			require.NoError(t, p.Release())
			w.expect(older)
			older = newer
		}
		newer := w.epoch(p)
		require.ErrorIs(t, p.Mark(), errTooManyMarks)
		open := w.send()
		require.NoError(t, p.Release())
		require.NoError(t, p.Release())
		w.expect(append(older, newer...))
		require.NoError(t, p.Pass())
		w.expect(open)
		require.NoError(t, p.Remove())
	})
}

func TestKernelHoldsAcrossARestart(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		for range 2 { // from each band
			held := append(w.epoch(p), w.epoch(p)...)
			p = w.restart(p)
			require.Equal(t, 2, p.Marks())
			held = append(held, w.send()...)
			require.NoError(t, p.Pass())
			w.expect(held)
			require.NoError(t, p.Hold())
		}
		w.epoch(p)
		w.epoch(p)
		require.NoError(t, p.Drop())
		fresh := w.send()
		require.NoError(t, p.Pass())
		w.expect(fresh)
		require.NoError(t, p.Remove())
	})
}

// A release that knows only the single plug replaces both bands, and drops what they hold. Its plug then stays.
func TestKernelDowngradeAndUpgrade(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		w.epoch(p)
		w.epoch(p)
		p.qdiscs.single = true
		require.NoError(t, p.qdiscs.setPlug(unix.NLM_F_CREATE|unix.NLM_F_REPLACE, 0, actionLimit, room))
		held := w.send()
		p = w.restart(p)
		require.Equal(t, 1, p.Marks())
		require.NoError(t, p.Pass())
		w.expect(held)
		require.NoError(t, p.Drop())
		held = w.epoch(p)
		require.ErrorIs(t, p.Mark(), errTooManyMarks)
		require.NoError(t, p.Release())
		w.expect(held)
		require.NoError(t, p.Remove())
	})
}

func TestKernelBypassIsFoundAndEnded(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		verify := func(change string) bool {
			netns.Sh(t, change)
			bypassed, err := p.Verify()
			require.NoError(t, err)
			return bypassed
		}
		require.False(t, verify("true"))
		require.True(t, verify("tc -n hf-wire filter del dev vif7.0 ingress"))
		require.True(t, verify("tc -n hf-wire qdisc del dev vif7.0 clsact"))
		held := w.send()
		require.NoError(t, p.Pass())
		w.expect(held)
		require.False(t, verify("ip -n hf-wire link del vif7.0"))
		require.NoError(t, p.Remove())
	})
}

// A plug that has lost packets behind its back releases as many of the next epoch with them.
func TestKernelKeepsItsCountsWhenThinningBegins(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		marked := w.epoch(p)
		if err := p.ThinAcks(true); err != nil {
			netns.Unsupported(t, "the kernel cannot thin ACKs:", err)
		}
		w.send()
		require.NoError(t, p.Release())
		w.expect(marked)
		require.NoError(t, p.Remove())
	})
}

// Earlier releases made the queue without a clsact.
func TestKernelReleasesNothingEarlyAfterAnUpgrade(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		require.NoError(t, netlink.QdiscDel(ingress(p.queue)))
		p = w.restart(p)
		require.NoError(t, p.Pass())
		w.expect(w.transmit())
		require.NoError(t, p.Hold())
		marked := w.epoch(p)
		if err := p.ThinAcks(true); err != nil {
			netns.Unsupported(t, "the kernel cannot thin ACKs:", err)
		}
		w.send()
		require.NoError(t, p.Release())
		w.expect(marked)
		require.NoError(t, p.Remove())
	})
}
