package thinning

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// transfer is one stream between the kernel's TCP at both ends, through checkpoints.
type transfer struct {
	size         int
	congestion   string
	upload       bool
	ipv6         bool
	noTimestamps bool // as with a client that runs Windows
	overlap      bool // an epoch is released only after the next mark
	burstLimit   int  // frames of one burst that a switch forwards; 0: all
	loseOneIn    int  // frames; 0: none
}

// outcome is what a transfer has cost.
type outcome struct {
	epochs int
	// From the sender's counters.
	hystartWindow, timeouts int
}

// run does the transfer in lockstep, so that a busy computer changes its duration and hardly its counts.
func (x transfer) run(t *testing.T, thinned bool) (o outcome) {
	probe, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	defer unix.Close(probe)
	if err := unix.SetsockoptString(probe, unix.IPPROTO_TCP, unix.TCP_CONGESTION, x.congestion); err != nil {
		netns.Unsupported(t, "the kernel has no", x.congestion+":", err)
	}
	t.Run(fmt.Sprint("thinned=", thinned), func(t *testing.T) {
		onRig(t, func(r *rig) {
			if !thinned {
				r.Close()
				r.Thinner = nil
			}
			o = x.runOn(r)
			t.Logf("%+v", o)
		})
	})
	if o.epochs == 0 {
		t.SkipNow() // like the subtest, unless that has failed
	}
	return o
}

func (x transfer) runOn(r *rig) (o outcome) {
	random := rand.New(rand.NewPCG(1, 1))
	data := make([]byte, x.size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	unsent, received := data, make([]byte, 0, x.size+1)
	listener, client := x.connect(r)
	sender, receiver := -1, -1
	programs := func() {
		if sender < 0 {
			server, _, err := unix.Accept4(listener, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
			if errors.Is(err, unix.EAGAIN) {
				return
			}
			if sender, receiver = r.own(server, err), client; x.upload {
				sender, receiver = receiver, sender
			}
		}
		if n, err := unix.Read(receiver, received[len(received):cap(received)]); err == nil {
			received = received[:len(received)+n]
		}
		if n, err := unix.Write(sender, unsent); err == nil {
			unsent = unsent[n:]
		}
	}
	carry := func(frames [][]byte, to int) {
		for i, frame := range frames {
			const leastData = 1000
			overflow := x.burstLimit > 0 && i >= x.burstLimit && len(frame) > leastData
			if lost := x.loseOneIn > 0 && random.IntN(x.loseOneIn) == 0; !lost && !overflow {
				r.write(to, frame)
			}
			if i%16 == 0 {
				programs()
			}
		}
		programs()
	}
	// The transfer ends when the sender has its last ACK.
	done := func() bool {
		unacknowledged, _ := unix.IoctlGetInt(sender, unix.SIOCOUTQ)
		return len(received) == x.size && unacknowledged == 0
	}
	var marked [][][]byte
	for round := 0; !done(); round++ {
		require.Less(r, round, 3000, "the transfer has stalled")
		carry(r.drain(r.clientTAP), r.queueTAP)
		marked = append(marked, r.mark())
		// The first checkpoints are quick, and the others take longer by more than HyStart tolerates.
		if len(received) == 0 {
			time.Sleep(5 * time.Millisecond)
		} else {
			time.Sleep(25 * time.Millisecond)
		}
		if x.overlap && len(marked) < 2 {
			continue
		}
		r.Release(len(marked))
		carry(marked[0], r.clientTAP)
		if len(marked[0]) > 0 {
			o.epochs++
		}
		marked = marked[1:]
	}
	require.True(r, bytes.Equal(data, received))
	o.hystartWindow, o.timeouts = x.counter(r, "TCPHystartDelayCwnd"), x.counter(r, "TCPTimeouts")
	return o
}

// connect configures both ends, and begins a connection from the client.
func (x transfer) connect(r *rig) (listener, client int) {
	guestIP, clientIP, flags := "192.0.2.1", "192.0.2.2", ""
	family, address := unix.AF_INET, unix.Sockaddr(&unix.SockaddrInet4{Port: 80, Addr: netip.MustParseAddr(guestIP).As4()})
	if x.ipv6 {
		guestIP, clientIP, flags = "2001:db8::1", "2001:db8::2", " nodad"
		family, address = unix.AF_INET6, &unix.SockaddrInet6{Port: 80, Addr: netip.MustParseAddr(guestIP).As16()}
	}
	timestamps := 1
	if x.noTimestamps {
		timestamps = 0
	}
	// The buffers are those of Linux 6.1. A stalled test must not look like a timeout.
	const setup = `ip netns exec hf-thin-%s sh -ec 'ip address add %s dev eth0%s; ip route add %s dev eth0 rto_min 2s congctl %s; cd /proc/sys/net/ipv4
echo 4096 131072 6291456 >tcp_rmem; echo 4096 16384 4194304 >tcp_wmem; echo reno >tcp_congestion_control; echo %d >tcp_timestamps'`
	netns.Sh(r.T, fmt.Sprintf(setup, "guest", guestIP, flags, clientIP, x.congestion, 1))
	netns.Sh(r.T, fmt.Sprintf(setup, "client", clientIP, flags, guestIP, x.congestion, timestamps))
	const kind = unix.SOCK_STREAM | unix.SOCK_NONBLOCK | unix.SOCK_CLOEXEC
	r.inGuest(func() {
		listener = r.own(unix.Socket(family, kind, 0))
		require.NoError(r, errors.Join(unix.Bind(listener, address), unix.Listen(listener, 1)))
	})
	r.inClient(func() {
		client = r.own(unix.Socket(family, kind, 0))
		require.ErrorIs(r, unix.Connect(client, address), unix.EINPROGRESS)
	})
	return listener, client
}

// counter returns one of the sender's TCP counters.
func (x transfer) counter(r *rig, name string) int {
	sender := "guest"
	if x.upload {
		sender = "client"
	}
	lines := strings.Split(netns.Sh(r.T, "ip netns exec hf-thin-"+sender+" cat /proc/net/netstat"), "\n")
	value, err := strconv.Atoi(strings.Fields(lines[1])[slices.Index(strings.Fields(lines[0]), name)])
	require.NoError(r, err)
	return value
}

func TestTenMegabytesTakeAtMostTwentyEpochs(t *testing.T) {
	for name, x := range map[string]transfer{
		"download":                    {},
		"download in IPv6":            {ipv6: true},
		"download without timestamps": {noTimestamps: true},
		"download with overlap":       {overlap: true},
		"upload":                      {upload: true},
		"upload in IPv6":              {upload: true, ipv6: true},
		"upload without timestamps":   {upload: true, noTimestamps: true},
		"upload with overlap":         {upload: true, overlap: true},
	} {
		t.Run(name, func(t *testing.T) {
			x.size, x.congestion = 10_000_000, "cubic"
			o := x.run(t, true)
			require.LessOrEqual(t, o.epochs, 20)
			require.Zero(t, o.hystartWindow)
			require.Zero(t, o.timeouts)
		})
	}
}

func TestNoStreamTakesLongerWithThinning(t *testing.T) {
	for name, x := range map[string]transfer{
		"CUBIC":                       {size: 10_000_000, congestion: "cubic"},
		"Reno":                        {size: 3_000_000, congestion: "reno"},
		"CUBIC through a small queue": {size: 3_000_000, congestion: "cubic", burstLimit: 300},
		"Reno through a small queue":  {size: 3_000_000, congestion: "reno", burstLimit: 300},
	} {
		for way, upload := range map[string]bool{"download": false, "upload": true} {
			t.Run(name+"/"+way, func(t *testing.T) {
				x.upload = upload
				without, with := x.run(t, false), x.run(t, true)
				require.LessOrEqual(t, with.epochs, without.epochs*3/2, "equal streams differ by a few epochs")
				require.Zero(t, with.timeouts)
			})
		}
	}
}

// The epochs of these streams depend on chance, so only their data is checked.
func TestStreamsEndDespiteLossAndPacing(t *testing.T) {
	for name, x := range map[string]transfer{
		"download with loss": {congestion: "cubic", loseOneIn: 100},
		"upload with loss":   {congestion: "cubic", loseOneIn: 100, upload: true},
		"download with BBR":  {congestion: "bbr"},
		"upload with BBR":    {congestion: "bbr", upload: true},
	} {
		t.Run(name, func(t *testing.T) {
			x.size = 1_000_000
			x.run(t, true)
		})
	}
}
