package ftbench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/rpc"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/testbed/launch"
	"holdfast/xen/testbed/slownet"
)

// memberVariable makes the test program a member of the pool, which the benchmark calls over the socket at file descriptor 3.
const memberVariable = "HOLDFAST_TEST_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(memberVariable) == "" {
		os.Exit(m.Run())
	}
	server := rpc.NewServer()
	exitOn(server.Register(&Member{host: newHost()}))
	conn, err := net.FileConn(os.NewFile(3, "benchmark"))
	exitOn(err)
	server.ServeConn(exitingConn{conn})
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// exitingConn ends the process with the benchmark's, even while a call is in progress.
type exitingConn struct{ net.Conn }

func (c exitingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	exitOn(err)
	return n, nil
}

// Member is the process of one member. Its exported methods are called through net/rpc, one at a time.
type Member struct {
	row     row
	host    *host
	wire    wire
	clients sync.Once
}

// None is the argument or the result of a call that has none.
type None = struct{}

// Setup is what a member needs to start.
type Setup struct {
	Row       row
	Identity  *member.Identity
	Addresses [model.NumLinks]string
	Folder    string
}

func socketIn(folder string) string { return filepath.Join(folder, "api") }

// Start starts the daemon with the settings of holdfastd, and returns when it takes commands. The founder is the primary.
func (m *Member) Start(s Setup, _ *None) (err error) {
	m.row = s.Row
	cfg := daemon.NewConfig(s.Identity, s.Addresses)
	cfg.BePatient(s.Row.Patience)
	cfg.CheckpointMemory, cfg.State, cfg.Boot, cfg.Cable = s.Row.budget(), s.Folder, "first", m.wire.add
	if s.Row.Delay > 0 {
		cfg.Network = slownet.Network{Delay: s.Row.Delay}
	}
	cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("member", s.Identity.Name)
	if s.Identity.Role == member.Host {
		cfg.Hypervisor = m.host
		daemon.BoundGarbage()
		if s.Identity.ID == s.Identity.Founder {
			err = m.host.startGuests(s.Row, s.Folder)
		} else {
			err = m.host.allocateTwins(s.Row)
		}
	}
	if err != nil {
		return err
	}
	process := launch.New(context.Background())
	process.Listen = func(operators api.Member) (*api.Server, error) {
		return api.Listen(socketIn(s.Folder), operators, cfg.Log)
	}
	process.Ended = exitOn
	process.Start(cfg)
	return process.Ready()
}

// Rewrite has all guests change their pages and start their clients. With busy they go on after each checkpoint.
func (m *Member) Rewrite(busy bool, _ *None) error {
	for _, g := range m.host.guests {
		g.rewrite(busy)
	}
	m.clients.Do(func() {
		for _, g := range m.host.guests {
			for range max(m.row.Clients, 1) {
				go g.client(m.row.Think)
			}
		}
	})
	return nil
}

// Span is the least that a measurement covers.
type Span struct {
	Checkpoints int // of the first guest
	Time        time.Duration
}

// Report is a member's account of itself.
type Report struct {
	Samples   samples       // since the last report
	CPU       time.Duration // in total
	WireBytes uint64        // received in total
	PeakBytes int64         // resident, without the memory of guests and twins
}

// Measure waits for a span, and reports.
func (m *Member) Measure(span Span, r *Report) (err error) {
	if span.Checkpoints > 0 {
		m.host.guests[guestName(0)].awaitCheckpoints(span.Checkpoints, span.Time)
	} else {
		time.Sleep(span.Time)
	}
	for _, g := range m.host.guests {
		g.moveSamples(&r.Samples)
	}
	if r.CPU, err = cpuTime(os.Getpid()); err != nil {
		return err
	}
	peak, err := peakResident()
	r.WireBytes, r.PeakBytes = m.wire.received(), peak-m.host.bytes
	return err
}

// Digests returns those of the guests, by name.
func (m *Member) Digests(_ None, digests *map[string]digest) error {
	for name, g := range m.host.guests {
		(*digests)[name] = g.digest()
	}
	return nil
}

// Verify compares the twins with the digests of their guests.
func (m *Member) Verify(digests map[string]digest, _ *None) (err error) {
	for name, t := range m.host.twins {
		err = errors.Join(err, t.verify(digests[name]))
	}
	return err
}
