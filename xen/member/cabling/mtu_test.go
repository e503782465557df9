package cabling

import (
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/tools"
)

// switchedLink is a link between the hosts a, b and c, through a switch that carries jumbo frames. Only a runs a prober.
type switchedLink struct {
	t       *testing.T
	id      string
	inside  map[string]func(func())
	prober  MTUProber
	members []netip.Addr
}

var linkEnds = map[string]End{
	"a": {"eth1", netip.MustParsePrefix("169.254.208.1/24")},
	"b": {"eth1", netip.MustParsePrefix("169.254.208.2/24")},
	"c": {"eth1", netip.MustParsePrefix("169.254.208.3/24")},
}

// newSwitchedLink assigns the ends of a and b.
func newSwitchedLink(t *testing.T) *switchedLink {
	netns.Need(t)
	l := &switchedLink{t: t, id: "hf-" + rand.Text(), inside: map[string]func(func()){}}
	for _, name := range []string{"lan", "a", "b", "c"} {
		l.inside[name] = netns.Host(t, l.id+name)
	}
	// A veth passes a batch of TCP segments whatever its MTU is, so each batch has only one.
	l.sh(`ip -n ${id}lan link add name switch up type bridge
for host in a b c; do
	ip -n ${id}lan link add name port-$host up mtu 9000 master switch type veth peer name eth1 netns $id$host
	ip -n $id$host link set eth1 mtu 1500 gso_max_segs 1
done`)
	l.prober = MTUProber{Host: l.assign("a"), Link: "a1", Log: slog.New(slog.DiscardHandler)}
	l.assign("b")
	return l
}

func (l *switchedLink) sh(text string) string { return netns.Sh(l.t, "id="+l.id+"\n"+text) }

func (l *switchedLink) assign(name string) Host {
	host := Host{Folder: l.t.TempDir(), Kind: "veth"}
	var err error
	l.inside[name](func() { err = host.Assign("a1", linkEnds[name]) })
	require.NoError(l.t, err)
	l.members = append(l.members, linkEnds[name].Address.Addr())
	return host
}

func (l *switchedLink) check() { l.inside["a"](func() { l.prober.Check(l.members) }) }

// sendsJumboFrames reports whether the route from a to b has no limit below the NIC's MTU of 9000.
func (l *switchedLink) sendsJumboFrames() bool {
	return l.sh(`ip -n ${id}a route get 169.254.208.2 | grep -q 'mtu 1500' || ip -n ${id}a link show eth1 | grep 'mtu 9000' || true`) != ""
}

// awaitJumboFrames also gives the kernel the time to tell the switch of its ports' carriers.
func (l *switchedLink) awaitJumboFrames() {
	for range 10 * checksPerRetry {
		if l.check(); l.sendsJumboFrames() {
			return
		}
	}
	l.t.Fatal("the link does not use jumbo frames")
}

// connect returns both ends of a TCP connection from a to b.
func (l *switchedLink) connect() (sender, receiver net.Conn) {
	var listener net.Listener
	var err error
	l.inside["b"](func() { listener, err = net.Listen("tcp", "169.254.208.2:0") })
	require.NoError(l.t, err)
	defer listener.Close()
	l.inside["a"](func() { sender, err = net.Dial("tcp", listener.Addr().String()) })
	require.NoError(l.t, err)
	l.t.Cleanup(func() { sender.Close() })
	receiver, err = listener.Accept()
	require.NoError(l.t, err)
	l.t.Cleanup(func() { receiver.Close() })
	return sender, receiver
}

func TestConnectionFollowsWhatTheSwitchCarries(t *testing.T) {
	l := newSwitchedLink(t)
	require.False(t, l.sendsJumboFrames(), "nothing has tested them yet")
	sender, receiver := l.connect()
	data := make([]byte, 1<<20)
	transfer := func(meanwhile func()) {
		_, err := sender.Write(data[:10_000]) // fits into the socket's buffer
		require.NoError(t, err)
		meanwhile()
		go sender.Write(data[10_000:])
		_, err = io.CopyN(io.Discard, receiver, int64(len(data)))
		require.NoError(t, err)
	}
	segmentSize := func() string { return l.sh(`ip netns exec ${id}a ss -tin | grep -o ' mss:[0-9]*'`) }

	transfer(l.awaitJumboFrames)
	require.Contains(t, segmentSize(), "mss:8948")

	l.sh("ip -n ${id}lan link set port-b mtu 1500")
	transfer(l.check)
	require.Contains(t, segmentSize(), "mss:1448")

	l.sh("ip -n ${id}a link set eth1 down; ip -n ${id}a link set eth1 up")
	l.check()
	require.False(t, l.sendsJumboFrames(), "the kernel's new route is limited too")

	l.sh("ip -n ${id}lan link set port-b mtu 9000")
	l.awaitJumboFrames()
	transfer(l.check)
	require.Contains(t, segmentSize(), "mss:8948")
}

func TestJumboFramesNeedEveryMember(t *testing.T) {
	l := newSwitchedLink(t)
	l.awaitJumboFrames()
	// An earlier release gives its NIC an address, and leaves its MTU alone.
	l.sh("ip -n ${id}c address add 169.254.208.3/24 dev eth1; ip -n ${id}c link set eth1 up")
	l.members = append(l.members, linkEnds["c"].Address.Addr())
	for range checksPerRetry + 1 {
		l.check()
		require.False(t, l.sendsJumboFrames())
	}
	l.assign("c")
	l.awaitJumboFrames()

	l.members = l.members[:1]
	l.check()
	require.False(t, l.sendsJumboFrames(), "nobody has answered")
}

func TestRouteNeverExceedsTheNIC(t *testing.T) {
	l := newSwitchedLink(t)
	l.sh("ip -n ${id}a link set eth1 mtu 1400")
	l.check()
	require.NotRegexp(t, "mtu|advmss", l.sh("ip -n ${id}a route"))
}

func TestBootGivesWhatAssignGave(t *testing.T) {
	l := newSwitchedLink(t)
	const show = "ip -n ${id}a route | sed 's/ linkdown//'; ip -n ${id}a link show eth1 | grep -o 'mtu [0-9]*'"
	assigned := l.sh(show)
	require.Regexp(t, `(?s)mtu 1500 advmss 8960.*mtu 9000`, assigned)
	boot := func() {
		l.sh("ip -n ${id}a address flush dev eth1; ip -n ${id}a link set eth1 down mtu 1500")
		l.sh(fmt.Sprintf("ip netns exec ${id}a %s --no-scripts --state-dir %s --interfaces %s eth1",
			tools.Program(t, "ifup"), t.TempDir(), l.prober.Host.file("a1")))
	}
	boot()
	require.Equal(t, assigned, l.sh(show))

	// Without the limit on its route, the NIC must not get the larger MTU.
	text := fmt.Sprintf(stanza+jumboOption, "eth1", "eth1", "10.1.1.1/24", "169.254.208.0/24", "169.254.208.1")
	require.NoError(t, os.WriteFile(l.prober.Host.file("a1"), []byte(text), 0o644))
	boot()
	require.Regexp(t, `(?s)src 10.1.1.1\s+mtu 1500\s*$`, l.sh(show))
}

func TestRemovedLinkLeavesTheStandardMTU(t *testing.T) {
	l := newSwitchedLink(t)
	var err error
	l.inside["a"](func() { err = l.prober.Host.Assign("a1", End{}) })
	require.NoError(t, err)
	require.Empty(t, l.sh("ip -n ${id}a route"))
	require.Contains(t, l.sh("ip -n ${id}a link show eth1"), "mtu 1500")
}
