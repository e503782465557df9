package thinning

import (
	"encoding/binary"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"

	"holdfast/xen/network/mirroring"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

var bothWays = []path{{}, {upload: true}}

func TestADownloadGetsItsMiddleTailAndLastAck(t *testing.T) {
	onRig(t, func(r *rig) {
		for _, p := range []path{{}, {ipv6: true}, {vlan: true}} {
			s := r.open(p, linuxSYN)
			require.Equal(t, []uint32{10 * mss, 18 * mss, 20 * mss}, s.round(20), "%+v", p)
			require.Equal(t, []uint32{40 * mss, 58 * mss, 60 * mss}, s.round(40), "%+v", p)
		}
	})
}

func TestTheLastAckOfAnEpochDoesNotWaitForTheNext(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{}, linuxSYN)
		for epoch := range uint32(2) {
			for i := range uint32(20) {
				s.transmit(true, s.frame(true, layers.TCP{ACK: true, Seq: s.start + (20*epoch+i)*mss}, mss))
			}
			s.mark()
		}
		s.Release(2)
		s.acknowledge(0, 20*mss)
		require.Equal(t, []uint32{10 * mss, 18 * mss, 20 * mss}, s.arrived())
		s.Release(1)
		s.acknowledge(20*mss, 40*mss)
		require.Equal(t, []uint32{30 * mss, 38 * mss, 40 * mss}, s.arrived())
	})
}

func TestAcksThatTheNextReleaseOvertakesAreThinned(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{}, linuxSYN)
		s.send(20)
		s.send(40)
		s.acknowledge(0, 60*mss)
		require.Equal(t, []uint32{10 * mss, 18 * mss, 20 * mss, 40 * mss, 58 * mss, 60 * mss}, s.arrived())
	})
}

// The end of a burst is lost, so the client has nothing to report in a SACK.
func TestAcksOfRetransmissionsPass(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{}, linuxSYN)
		s.send(20)
		s.acknowledge(0, 2*mss)
		require.Empty(t, s.arrived())
		s.sent = 2 * mss
		require.Equal(t, []uint32{3 * mss, 4 * mss}, s.round(2))
	})
}

func TestAnUploadGetsItsFirstAndLastAck(t *testing.T) {
	onRig(t, func(r *rig) {
		for _, p := range []path{{upload: true}, {upload: true, ipv6: true}, {upload: true, vlan: true}} {
			s := r.open(p, linuxSYN)
			require.Equal(t, []uint32{mss, 20 * mss}, s.round(20), "%+v", p)

			s.acknowledge(20*mss, 59*mss)
			last := s.frame(true, s.plainAck(60*mss), 0)
			offloaded := slices.Clone(last)
			offloaded[len(last)-timestampedHeader+tcpChecksum] ^= 0xff
			s.transmit(true, offloaded)
			require.Equal(t, []uint32{21 * mss}, s.positions(s.drain(s.queueTAP)))
			if p.vlan {
				last = slices.Insert(last, macAddresses, vlanTag...)
			}
			require.Equal(t, [][]byte{last}, s.checkpoint(), "%+v", p)
			require.Empty(t, s.checkpoint())
		}
	})
}

func TestOnlyPlainAcksAreDropped(t *testing.T) {
	const ip, position = ethernetHeader, 4 * mss
	for name, c := range map[string]struct {
		tcp   func(*layers.TCP)
		data  int
		frame func([]byte) []byte
	}{
		"data":            {data: 1},
		"a duplicate":     {tcp: func(tcp *layers.TCP) { tcp.Ack -= mss }},
		"a window update": {tcp: func(tcp *layers.TCP) { tcp.Ack, tcp.Window = tcp.Ack-mss, 900 }},
		"SACK":            {tcp: func(tcp *layers.TCP) { tcp.Options = append(tcp.Options, nop, nop, sack) }},
		"SACK alone":      {tcp: func(tcp *layers.TCP) { tcp.Options = options(nop, nop, sack) }},
		"ECE":             {tcp: func(tcp *layers.TCP) { tcp.ECE = true }},
		"CWR":             {tcp: func(tcp *layers.TCP) { tcp.CWR = true }},
		"accurate ECN":    {tcp: func(tcp *layers.TCP) { tcp.NS = true }},
		"FIN":             {tcp: func(tcp *layers.TCP) { tcp.FIN = true }},
		"RST":             {tcp: func(tcp *layers.TCP) { tcp.RST = true }},
		"another port":    {frame: func(f []byte) []byte { f[ip+ipv4Header+1]++; return f }},
		"another address": {frame: func(f []byte) []byte { f[ip+ipv4Addresses]++; return f }},
		"a fragment":      {frame: func(f []byte) []byte { f[ip+ipv4Fragment] |= 0x20; return f }},
		"UDP":             {frame: func(f []byte) []byte { f[ip+ipv4Protocol] = 17; return f }},
		"IP options":      {frame: func(f []byte) []byte { f[ip]++; return f }},
		"a wrong length":  {frame: func(f []byte) []byte { f[ip+ipv4Length+1] = 30; return f }},
		"cut off":         {frame: func(f []byte) []byte { return f[:ip+ipv4Header+tcpHeader+2] }},
	} {
		t.Run(name, func(t *testing.T) {
			onRig(t, func(r *rig) {
				for _, p := range bothWays {
					s := r.open(p, linuxSYN)
					s.send(20)
					s.acknowledge(0, position-mss)
					tcp := s.plainAck(position)
					if c.tcp != nil {
						c.tcp(&tcp)
					}
					frame := s.frame(s.upload, tcp, c.data)
					if c.frame != nil {
						frame = c.frame(frame)
					}
					s.transmit(s.upload, frame)
					exit := s.guestSocket
					if s.upload {
						exit = s.queueTAP
					}
					require.Contains(t, s.drain(exit), frame, "%+v", p)
				}
			})
		})
	}
}

func TestAWithheldAckIsReplacedOnlyByANewerOne(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{upload: true}, linuxSYN)
		s.acknowledge(0, 3*mss)
		s.transmit(true, s.frame(true, s.plainAck(4*mss), 100))
		require.Equal(t, []uint32{mss, 4 * mss}, s.arrived(), "a reply repeats it")

		s.acknowledge(4*mss, 7*mss)
		s.acknowledge(mss, 2*mss)
		require.Equal(t, []uint32{5 * mss, 2 * mss, 7 * mss}, s.arrived(), "an old ACK does not")
	})
}

func TestPassDeliversAWithheldAckAndDropDoesNot(t *testing.T) {
	onRig(t, func(r *rig) {
		for _, c := range []struct {
			command func()
			output  []uint32
		}{{r.Pass, []uint32{mss, 3 * mss}}, {r.Drop, []uint32{mss}}} {
			down := r.open(path{}, linuxSYN)
			down.send(20)
			up := r.open(path{upload: true}, linuxSYN)
			up.acknowledge(0, 3*mss)
			c.command()
			require.Equal(t, c.output, up.positions(r.drain(r.queueTAP)))

			up.acknowledge(3*mss, 9*mss)
			require.Len(t, r.drain(r.queueTAP), 6, "without a mark")
			down.arrived() // its socket has seen the upload
			down.acknowledge(0, 20*mss)
			require.Len(t, down.arrived(), 20)
			require.Empty(t, r.mark())
		}
	})
}

func TestTheProgramsEndWithTheirDaemon(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{upload: true}, linuxSYN)
		s.acknowledge(0, mss)
		r.drain(r.queueTAP)
		r.Close()
		// The kernel empties the program array in the background.
		for position, began := uint32(mss), time.Now(); len(r.drain(r.queueTAP)) == 0; position += mss {
			require.Less(t, time.Since(began), time.Minute)
			s.acknowledge(position, position+mss)
		}

		var err error
		r.Thinner, err = New(r.nic, r.queue)
		require.NoError(t, err)
		for _, p := range bothWays {
			require.LessOrEqual(t, len(r.open(p, linuxSYN).round(20)), 3, "the next daemon replaces the filters")
		}
	})
}

func TestOnlySendersWithLinuxAreThinned(t *testing.T) {
	onRig(t, func(r *rig) {
		for name, c := range map[string]struct {
			window  uint16
			options []layers.TCPOption
			thinned bool
		}{
			"Linux 3.11":               {29200, linuxSYN.Options, true},
			"Linux without timestamps": {64240, options(segmentSize, nop, nop, sackPermitted, nop, windowScale), true},
			"Linux without SACK":       {64240, options(segmentSize, nop, nop, timestamps, nop, windowScale), false},
			"Linux 2.6":                {14600, linuxSYN.Options, false},
			"Windows":                  {64240, options(segmentSize, nop, windowScale, nop, nop, sackPermitted), false},
			"Windows, FreeBSD":         {65535, options(segmentSize, nop, windowScale, sackPermitted, timestamps), false},
			"macOS":                    {65535, options(segmentSize, nop, windowScale, nop, nop, timestamps, sackPermitted), false},
			"OpenBSD":                  {16384, options(segmentSize, nop, nop, sackPermitted, nop, windowScale, nop, nop, timestamps), false},
			"Solaris":                  {64240, options(segmentSize, sackPermitted, timestamps, nop, smallWindowScale), false},
			"no options":               {65535, nil, false},
		} {
			for _, p := range bothWays {
				s := r.open(p, layers.TCP{SYN: true, Window: c.window, Options: c.options})
				require.Equal(t, c.thinned, len(s.round(20)) < 20, "%s: %+v", name, p)
			}
		}
	})
}

// A sender that counts ACKs may look like Linux. It must soon get all of them, and so must any stream that has reached its speed.
func TestThinningEndsWhenAStreamStopsGrowing(t *testing.T) {
	onRig(t, func(r *rig) {
		for _, p := range bothWays {
			s := r.open(p, linuxSYN)
			for _, segments := range []int{10, 20, 8, 40, 20, 30, 30, 80, 86, 92, 98, 98, 98, 98} {
				require.LessOrEqual(t, len(s.round(segments)), 3, "%+v: %d segments", p, segments)
			}
			s.round(104)
			require.Len(t, s.round(30), 30)
			require.Len(t, s.round(60), 60, "it does not begin again")
		}
	})
}

func TestStreamedCountsOnlyBulkData(t *testing.T) {
	onRig(t, func(r *rig) {
		for name, syn := range map[string]layers.TCP{"thinned": linuxSYN, "not thinned": {SYN: true, Window: 65535}} {
			s := r.open(path{}, syn)
			afterSending := func(segments uint32) uint64 {
				for range segments {
					s.transmit(true, s.frame(true, layers.TCP{ACK: true, Seq: s.start + s.sent}, mss))
					s.sent += mss
				}
				defer s.checkpoint()
				return r.Streamed()
			}
			require.Zero(t, afterSending(2), "%s: a short reply", name)
			require.Zero(t, afterSending(10), "%s: the first window", name)
			require.EqualValues(t, 20*mss, afterSending(20), name)
			require.Zero(t, r.Streamed(), "%s: after the mark", name)
			afterSending(2)
			require.Zero(t, afterSending(2), "%s: short replies again", name)
			for range fullCredit {
				afterSending(20)
			}
			require.Zero(t, afterSending(20), "%s: a steady stream", name)
		}
	})
}

func TestAConnectionThatLosesItsSlotKeepsItsAcks(t *testing.T) {
	onRig(t, func(r *rig) {
		s := r.open(path{upload: true}, linuxSYN)
		s.acknowledge(0, 3*mss)
		crowd := *s
		for crowd.port = 1; crowd.port < 8*slots; crowd.port++ {
			crowd.transmit(false, crowd.frame(false, linuxSYN, 0))
		}
		require.Equal(t, []uint32{mss, 3 * mss}, s.arrived())
		s.acknowledge(3*mss, 9*mss)
		require.Len(t, s.arrived(), 6)
	})
}

// Whatever guest and clients send, the Thinner survives it, and makes no output of its own beyond one ACK for a connection.
func TestDamagedFrames(t *testing.T) {
	onRig(t, func(r *rig) {
		random := rand.New(rand.NewPCG(1, 2))
		for _, p := range []path{{upload: true}, {upload: true, ipv6: true}} {
			s := r.open(p, linuxSYN)
			for i := range uint32(2000) {
				frame := s.frame(true, s.plainAck(i), 0)
				if i%50 == 0 {
					frame = s.frame(false, linuxSYN, 0)
				}
				frame[random.IntN(len(frame))] = byte(random.Uint32())
				frame = frame[:len(frame)-random.IntN(2)*random.IntN(len(frame)-macAddresses-2)]
				for _, program := range []*ebpf.Program{r.fromGuest, r.toGuest} {
					_, _ = program.Run(&ebpf.RunOptions{Data: frame}) // the kernel refuses some of them
				}
				if i%10 == 0 {
					require.LessOrEqual(t, len(s.checkpoint()), 1)
				}
			}
		}
	})
}

func FuzzParseSYN(f *testing.F) {
	f.Add([]byte("\x00\x50\x9c\x40\x00\x00\x00\x01\x00\x00\x00\x00\x80\x02\xfa\xf0\x00\x00\x00\x00\x02\x04\x05\xb4\x01\x01\x04\x02\x01\x03\x03\x07"))
	f.Add([]byte("\x00\x50\x9c\x40\x00\x00\x00\x01\x00\x00\x00\x00\xf0\x02\xfa\xf0\x00\x00\x00\x00\x02\x00\x02\xff"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var header [longestTCPHeader]byte
		copy(header[:], data)
		if s := parseSYN(header); s.linux {
			require.EqualValues(t, optionMSS, header[tcpHeader])
			require.GreaterOrEqual(t, int(binary.BigEndian.Uint16(header[tcpWindow:])), leastLinuxWindow)
		}
	})
}

// Packet mirroring has filters for SYNs on the same NIC, which come first.
func TestUploadsAreThinnedBesidePacketMirroring(t *testing.T) {
	onRig(t, func(r *rig) {
		require.NoError(t, mirroring.Tell("vif", tunnel.Tunnel{Number: 1, Here: net.IPv4(192, 0, 2, 10), There: net.IPv4(192, 0, 2, 11)}))
		require.Len(t, r.open(path{upload: true}, linuxSYN).round(20), 2)
	})
}

// The mirroring filters of an earlier release hide SYNs from further filters, and they stay while their guest runs.
func TestUploadsAreThinnedAfterAnUpgradeOfTheDaemon(t *testing.T) {
	onRig(t, func(r *rig) {
		way := tunnel.Tunnel{Number: 1, Here: net.IPv4(192, 0, 2, 10), There: net.IPv4(192, 0, 2, 11)}
		require.NoError(t, mirroring.Tell("vif", way))
		netns.Sh(t, `
tc -n hf-thin-host filter del dev vif egress prio 3
tc -n hf-thin-host filter add dev vif egress prio 3 protocol ip u32 match u8 0x02 0x12 at 33 action mirred egress mirror dev hfo pipe`)
		require.Len(t, r.open(path{upload: true}, linuxSYN).round(20), 20)

		require.NoError(t, mirroring.Tell("vif", way))
		require.Len(t, r.open(path{upload: true}, linuxSYN).round(20), 2)
	})
}
