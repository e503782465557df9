package qualify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"holdfast/reports"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/qualify/service"
)

const (
	// answerLimit is how long a guest may take to accept a connection, or for a command that does no work.
	answerLimit = 15 * time.Second
	bootLimit   = 10 * time.Minute
	// stallLimit is TCP's longest time between two retransmissions.
	stallLimit = 2 * time.Minute
)

// guest is a probe guest.
type guest struct {
	name, kind    string
	level, method string // as they were last set
	boot          string // at the end of the last step, or at its creation
	dial          func(ctx context.Context, port int) (net.Conn, error)
}

// linkLocal returns the address that RFC 4291, appendix A, derives from a MAC address.
func linkLocal(mac string) (netip.Addr, error) {
	m, err := net.ParseMAC(mac)
	if err != nil || len(m) != 6 {
		return netip.Addr{}, fmt.Errorf("the guest's MAC address %q is not valid", mac)
	}
	return netip.AddrFrom16([16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]}), nil
}

// overBridge returns Config.Dial for a bridge of this host.
func overBridge(bridge string) (func(context.Context, string, int) (net.Conn, error), error) {
	device, err := net.InterfaceByName(bridge)
	if err != nil {
		return nil, fmt.Errorf("this host has no bridge %q; name one that both hosts have with --bridge", bridge)
	}
	addresses, _ := device.Addrs() // without them it has none
	if !slices.ContainsFunc(addresses, func(a net.Addr) bool { return strings.HasPrefix(a.String(), "fe80:") }) {
		return nil, fmt.Errorf("%s has no IPv6 link-local address, from which to reach the probe guest. "+
			"Choose a bridge that has one with --bridge. An address on %[1]s would let its other guests reach this host. To add one until the next boot: "+
			"sysctl net/ipv6/conf/%[1]s/accept_ra=0 net/ipv6/conf/%[1]s/disable_ipv6=0; ip address add fe80::4846/64 dev %[1]s", bridge)
	}
	return func(ctx context.Context, mac string, port int) (net.Conn, error) {
		address, err := linkLocal(mac)
		if err != nil {
			return nil, err
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", netip.AddrPortFrom(address.WithZone(bridge), uint16(port)).String())
	}, nil
}

func (s *session) createGuest(ctx context.Context, step Step) error {
	s.Say(fmt.Sprintf("booting a guest of type %s on %s", step.Type, s.Partner))
	s.guest = nil
	created, err := s.service.CreateProbe(ctx, connect.NewRequest(&v1.CreateProbeRequest{
		Run: s.lease, Type: step.Type, MemoryMib: s.MemoryMiB, Vcpus: s.VCPUs, Bridge: s.Bridge,
	}))
	if err != nil {
		return err
	}
	s.guest = &guest{name: created.Msg.Vm, kind: step.Type, level: "none"}
	vm, err := s.await(ctx, "none", bootLimit, func(vm *v1.VM) error {
		if len(vm.Nics) == 0 {
			return errors.New("the guest has no NIC")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the probe guest did not start %w", err)
	}
	s.guest.dial = func(ctx context.Context, port int) (net.Conn, error) { return s.Dial(ctx, vm.Nics[0].Mac, port) }
	r, err := s.guest.report(ctx, bootLimit)
	if err != nil {
		return fmt.Errorf("the probe guest does not answer %w. Check that %s is the same network on both hosts, and that their firewalls "+
			"allow IPv6 on it", err, s.Bridge)
	}
	s.guest.boot = r.Boot
	s.describeGuest(r)
	return nil
}

func (s *session) describeGuest(r reading) {
	q := s.report.Qualification
	q.Guest = []reports.Fact{
		{Name: "Kernel", Value: r.Release}, {Name: "Memory", Value: fmt.Sprint(s.MemoryMiB, " MiB")}, {Name: "vCPUs", Value: fmt.Sprint(s.VCPUs)},
		{Name: "Registers checked", Value: strings.Join(r.Registers, ", ")},
	}
}

// open connects to a port. The connection is closed when ctx ends, which the caller has to see to.
func (g *guest) open(ctx context.Context, port int) (net.Conn, error) {
	limited, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	conn, err := g.dial(limited, port)
	if err != nil {
		return nil, withoutAddress(err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn, nil
}

// withoutAddress keeps the host's address out of the report.
func withoutAddress(err error) error {
	if op, is := errors.AsType[*net.OpError](err); is {
		return op.Err
	}
	return err
}

// reading is what a guest has said at some time between asked and answered.
type reading struct {
	service.Health
	asked, answered time.Time
}

// ask sends commands in turn, and returns the answer to the last one.
func (g *guest) ask(ctx context.Context, limit time.Duration, commands ...string) (r reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := g.open(ctx, service.ControlPort)
	if err != nil {
		return r, err
	}
	answers := json.NewDecoder(conn)
	for _, command := range commands {
		r = reading{asked: time.Now()}
		if _, err = fmt.Fprintln(conn, command); err == nil {
			err = answers.Decode(&r.Health)
		}
		if r.answered = time.Now(); err != nil {
			return r, fmt.Errorf("the guest did not answer %q: %w", command, cmp.Or(ctx.Err(), withoutAddress(err)))
		}
	}
	return r, nil
}

// report waits until the guest answers. One that is connected but slow gets more time with each attempt, or it would never finish any.
func (g *guest) report(ctx context.Context, limit time.Duration) (r reading, err error) {
	timeout := 2 * answerLimit
	err = retry(ctx, limit, func(ctx context.Context) (err error) {
		if r, err = g.ask(ctx, timeout, "report"); !r.asked.IsZero() && errors.Is(err, context.DeadlineExceeded) {
			timeout *= 4
		}
		return err
	})
	return r, err
}

// stream is one TCP connection that lasts through all faults of a step, and verifies what the guest echoes.
type stream struct {
	echoes atomic.Int64
	stop   context.CancelFunc
	ended  chan struct{}
	err    error // why it has ended

	mu    sync.Mutex
	trips []roundTrip
}

// roundTrip is the time of one echo.
type roundTrip struct{ sent, received time.Time }

// echoedWithin reports whether an echo both began and ended between two times.
func (s *stream) echoedWithin(from, to time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.trips, func(r roundTrip) bool { return r.sent.After(from) && r.received.Before(to) })
}

var errCorrupted = errors.New("a TCP stream through the guest was corrupted")

func (g *guest) startStream(ctx context.Context) (*stream, error) {
	ctx, stop := context.WithCancel(ctx)
	conn, err := g.open(ctx, service.EchoPort)
	if err != nil {
		stop()
		return nil, err
	}
	s := &stream{stop: stop, ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		for s.err == nil && sleep(ctx, 100*time.Millisecond) {
			sent := time.Now()
			if s.err = echo(conn, 4<<10); s.err == nil {
				s.echoes.Add(1)
				s.mu.Lock()
				s.trips = append(s.trips, roundTrip{sent, time.Now()})
				s.mu.Unlock()
			}
		}
	}()
	return s, nil
}

func echo(conn net.Conn, size int) error {
	sent, got := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(sent) // it never fails
	_, err := conn.Write(sent)
	if err == nil {
		_, err = io.ReadFull(conn, got)
	}
	if err == nil && !bytes.Equal(sent, got) {
		return errCorrupted
	}
	return withoutAddress(err)
}

// check waits for another echo.
func (s *stream) check(ctx context.Context) error {
	for before, end := s.echoes.Load(), time.Now().Add(stallLimit); s.echoes.Load() == before; {
		select {
		case <-s.ended:
			return cmp.Or(s.err, ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
		if time.Now().After(end) {
			return errors.New("it has stalled")
		}
	}
	return nil
}
