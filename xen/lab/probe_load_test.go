package lab_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/reports/check"
	"holdfast/xen/lab"
	"holdfast/xen/qualify/probe"
	"holdfast/xen/qualify/workload"
)

// probeLoad holds all connections with the guest. Each is opened once, and must last through every failover.
type probeLoad struct {
	*probePool
	conn    net.Conn
	reports *json.Decoder
	last    reading

	began   time.Time
	clients *workload.Recording
	streams []*echoStream
	resting atomic.Bool
}

// reading is a report, which the guest made at some time between asked and answered.
type reading struct {
	probe.Report
	asked, answered time.Time
}

func (p *probePool) dial(port int) (conn net.Conn) {
	p.await(fmt.Sprint("the guest listens on port ", port), func() bool {
		ctx, cancel := context.WithTimeout(p.Context(), 20*time.Second)
		defer cancel()
		var err error
		conn, err = p.lab.Dial(ctx, fmt.Sprintf("%s:%d", lab.GuestAddress(p.guest.Number), port))
		return err == nil
	})
	p.Cleanup(func() { conn.Close() })
	return conn
}

// connect waits until the guest has booted.
func (p *probePool) connect() *probeLoad {
	l := &probeLoad{probePool: p, conn: p.dial(probe.Port)}
	l.reports = json.NewDecoder(l.conn)
	l.last = l.ask("report")
	r := l.last
	p.Logf("Linux %s with %d vCPUs, %d NIC queues, %d disk queues and the clock source %s", r.Release, len(r.CPUs), r.NICQueues, r.DiskQueues, r.ClockSource)
	require.Regexp(p, map[int]string{11: `^5\.10\.`, 12: `^6\.1\.`, 13: `^6\.12\.`}[p.debian], r.Release)
	for _, n := range []int{len(r.CPUs), r.NICQueues, r.DiskQueues} {
		require.Equal(p, p.guest.VCPUs, n)
	}
	return l
}

// ask sends a command. The answer has the kernel's log lines since l.last.
func (l *probeLoad) ask(command string) reading {
	l.Helper()
	r := reading{asked: time.Now()}
	require.NoError(l, l.conn.SetDeadline(r.asked.Add(l.limit)))
	_, err := fmt.Fprintln(l.conn, command, l.last.LogLines)
	require.NoError(l, err)
	require.NoError(l, l.reports.Decode(&r.Report), "the guest does not answer on its old connection")
	r.answered = time.Now()
	return r
}

// start starts the disk load, the clients of the registers, and bulk traffic on enough connections to use both of two queues.
func (l *probeLoad) start(seed uint64) {
	var err error
	l.began = time.Now()
	dial := func(ctx context.Context) (net.Conn, error) { return l.lab.Dial(ctx, l.guest.Address()) }
	l.clients, err = workload.Start(l.Context(), workload.Registers{}, dial, workload.Load{
		Object: l.guest.Name, Clients: 4, Keys: 8, Rate: 8, Seed: seed, Timeout: l.limit, Connect: l.limit, First: l.limit,
	})
	require.NoError(l, err)
	for range 2 {
		s, conn := &echoStream{failed: make(chan error, 1)}, l.dial(probe.EchoPort)
		go func() { s.failed <- s.run(conn, &l.resting) }()
		l.streams = append(l.streams, s)
	}
	l.last = l.ask("load")
}

// rest leaves only the clients of the registers at work for a while. Under the full load, an emulated host needs minutes to copy the guest.
func (l *probeLoad) rest(during func()) {
	l.resting.Store(true)
	l.ask("rest")
	during()
	l.resting.Store(false)
	l.ask("load")
}

// awaitProgress waits until the disk load and every stream have moved, and returns the next report.
func (l *probeLoad) awaitProgress() (r reading) {
	l.Helper()
	var echoed []int64
	for _, s := range l.streams {
		echoed = append(echoed, s.bytes.Load())
	}
	before := l.ask("report")
	l.await("the disk load and the TCP streams continue", func() bool {
		r = l.ask("report")
		require.Empty(l, r.Failures)
		moved := r.DiskReads > before.DiskReads && r.DiskWrites > before.DiskWrites
		for i, s := range l.streams {
			select {
			case err := <-s.failed:
				require.NoError(l, err, "a TCP stream")
			default:
			}
			moved = moved && s.bytes.Load() > echoed[i]
		}
		return moved
	})
	return r
}

// finish stops the clients, and checks their history.
func (l *probeLoad) finish() {
	l.clients.Stop()
	ctx, cancel := context.WithTimeout(l.Context(), l.limit)
	defer cancel()
	require.NoError(l, l.clients.LastReads(ctx))
	history, stats := l.clients.Finish(l.began), l.clients.Stats()
	verdict, err := check.Check(history, check.Limits{Time: time.Minute})
	require.NoError(l, err)
	r := l.ask("rest")
	l.Logf("%d operations are %s; %d direct reads and %d writes; %d MiB echoed", verdict.Operations, verdict.Result,
		r.DiskReads, r.DiskWrites, (l.streams[0].bytes.Load()+l.streams[1].bytes.Load())>>20)
	assert.True(l, verdict.Passed(), verdict.Message)
	assert.Len(l, stats.Boots, 1, "the guest was booted")
	assert.Zero(l, stats.Resets+stats.Timeouts, "connections broke")
	assert.Empty(l, r.Failures)
}

// echoStream sends random bytes to the guest, and compares what comes back.
type echoStream struct {
	bytes  atomic.Int64
	failed chan error
}

// run returns when the connection ends.
func (s *echoStream) run(conn net.Conn, resting *atomic.Bool) error {
	random := rand.NewChaCha8([32]byte{byte(rand.Uint32())})
	sent, got := make([]byte, 16<<10), make([]byte, 16<<10)
	for ; ; time.Sleep(100 * time.Millisecond) {
		if resting.Load() {
			continue
		}
		_, _ = random.Read(sent) // never fails
		if _, err := conn.Write(sent); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, got); err != nil {
			return err
		}
		if !bytes.Equal(sent, got) {
			return fmt.Errorf("the echo differs after %d bytes", s.bytes.Load())
		}
		s.bytes.Add(int64(len(got)))
	}
}
