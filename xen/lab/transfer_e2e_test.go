package lab_test

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports/check"
	"holdfast/xen/lab"
	"holdfast/xen/lab/machine"
	"holdfast/xen/qualify/probe"
	"holdfast/xen/qualify/workload"
)

// TestFailoverDuringTransfers fails the primary while a download, an upload and the clients of the registers are at work. No client gets
// a stale reply. At level ft all connections last, and every byte arrives once. At level ha they end, and new ones work.
func TestFailoverDuringTransfers(t *testing.T) {
	needLab(t)
	pool := newProbePool(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12))
	for _, level := range []string{"ha", "ft"} {
		for _, fault := range []string{"freeze", "power-cut"} {
			t.Run(level+"/"+fault, func(t *testing.T) {
				p := *pool
				p.T, p.level = t, level
				failDuringTransfers(&p, fault == "freeze")
			})
		}
	}
}

func failDuringTransfers(p *probePool, freeze bool) {
	began := time.Now()
	primary := p.restore()
	secondary := map[string]string{"a": "b", "b": "a"}[primary]
	l := p.connect()
	boot := l.last.Boot
	clients := l.startRegisterClients()
	streams := l.startTransfers()
	clients.awaitReplies()
	streams.awaitProgress()
	if p.level == "ft" {
		vm, _ := p.status(lab.Witness)
		require.Positive(p, vm.Cost.SpeedShare, "every member reports the cost")
		p.Logf("the guest keeps %.0f %% of its speed", 100*vm.Cost.SpeedShare)
		filters := p.must(primary, `for card in /sys/class/net/vif*; do tc filter show dev "${card##*/}" egress; done`)
		require.Contains(p, filters, "thin-acks", "the transfers are to fail over with thinned ACKs")
	}

	flowing := streams.awaitFlow()
	if freeze {
		require.NoError(p, p.lab.Act(p.Context(), primary, "freeze"))
	} else {
		require.NoError(p, p.lab.Act(p.Context(), primary, "off"))
	}
	failed := time.Now()
	require.Less(p, failed.Sub(flowing), flowWindow, "the transfers may have stalled before the fault")
	if freeze {
		// When it wakes up, it must not learn at once that it has been replaced.
		p.fault("isolate " + primary + " keep-lan")
	}

	frames := p.framesFrom(secondary)
	p.await("the guest answers on "+secondary, func() bool { return p.askForGuest(secondary) > frames })
	if p.level == "ha" {
		l = p.connect()
		require.NotEqual(p, boot, l.last.Boot, "the guest was not booted")
		streams.awaitReset()
		streams = l.startTransfers()
	}
	clients.awaitReplies() // from here on, the old instance has stale values
	streams.awaitProgress()
	p.Logf("clients and transfers continue on %s, %v after the fault", secondary, since(failed))

	if freeze {
		p.thawAndRequireSilence(primary, secondary)
		p.fault("heal-all")
		p.await(primary+" has rejoined", func() bool {
			vm, _ := p.status(primary)
			return vm.RunsOn == secondary
		})
		clients.awaitReplies()
		streams.awaitProgress()
	}
	streams.finish()
	if stats := clients.finish(); p.level == "ft" {
		require.Len(p, stats.Boots, 1, "the guest was booted")
		require.Zero(p, stats.Resets+stats.Timeouts, "connections broke")
	}
	p.Logf("done after %v", since(began))
}

// restore ends the faults of an earlier case, makes the guest redundant at p.level, and returns its host.
func (p *probePool) restore() string {
	p.fault("heal-all")
	s, err := p.lab.Status(p.Context())
	require.NoError(p, err)
	for _, host := range s.Hosts {
		switch host.Phase {
		case machine.Off:
			require.NoError(p, p.lab.Act(p.Context(), host.Name, "on"))
		case machine.Frozen:
			require.NoError(p, p.lab.Act(p.Context(), host.Name, "thaw"))
		}
	}
	return p.protect()
}

func (p *probePool) fault(text string) {
	_, err := p.lab.Fault(p.Context(), text)
	require.NoError(p, err)
}

// framesFrom returns how many frames of the guest have left a host. The daemon's announcements are not the guest's. A freeze stops the
// host's clock too, so it goes on with them until it misses its partner.
func (p *probePool) framesFrom(host string) uint64 {
	sightings, err := p.lab.Sightings(p.Context())
	require.NoError(p, err)
	for _, s := range sightings {
		if s.Address == p.guest.MAC() && s.Port == host {
			return s.Frames - s.Announcements
		}
	}
	return 0
}

// askForGuest broadcasts an ARP request, which every instance of the guest answers, and returns framesFrom.
func (p *probePool) askForGuest(host string) uint64 {
	require.NoError(p, p.lab.Ask(p.Context(), lab.GuestAddress(p.guest.Number)))
	return p.framesFrom(host)
}

// thawAndRequireSilence wakes up a replaced primary that is cut off from the pool. Its instance of the guest has unacknowledged data to
// retransmit, and gets ARP requests. The history alone would miss most of its frames, because TCP discards them as duplicates.
func (p *probePool) thawAndRequireSilence(old, present string) {
	frozen := p.framesFrom(old)
	require.Positive(p, frozen, "the lab does not see the guest's frames")
	require.NoError(p, p.lab.Act(p.Context(), old, "thaw"))
	// Output that the secondary had confirmed before the freeze may still leave. It has done so when the daemon has answered.
	_, redundant := p.status(old)
	require.False(p, redundant, "%s is isolated", old)
	thawed := p.framesFrom(old)
	for range 5 {
		frames := p.askForGuest(present)
		p.await("the guest answers on "+present, func() bool { return p.askForGuest(present) > frames })
		time.Sleep(time.Second) // for the old instance to answer too
	}
	require.Equal(p, thawed, p.framesFrom(old), "%s releases the output of a replaced guest", old)
	require.Contains(p, p.must(old, "xl list"), p.guest.Name, "the old instance was gone too early to prove anything")
	p.Logf("%s sent %d frames when it woke up, and none since", old, thawed-frozen)
}

// registerClients record a history, and count the replies that they get.
type registerClients struct {
	*probePool
	recording *workload.Recording
	began     time.Time
	replies   atomic.Int64
}

type countingConn struct {
	net.Conn
	reads *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.reads.Add(1)
	}
	return n, err
}

func (p *probePool) startRegisterClients() *registerClients {
	c := &registerClients{probePool: p, began: time.Now()}
	timeout := p.limit
	if p.level == "ha" { // nothing else tells a client that waits for a reply that the guest was booted
		timeout = 15 * time.Second
	}
	dial := func(ctx context.Context) (net.Conn, error) {
		conn, err := p.lab.Dial(ctx, p.guest.Address())
		if err != nil {
			return nil, err
		}
		return countingConn{conn, &c.replies}, nil
	}
	var err error
	c.recording, err = workload.Start(p.Context(), workload.Registers{}, dial, workload.Load{
		Object: p.guest.Name, Clients: 4, Keys: 4, Rate: 16, Seed: rand.Uint64(), Timeout: timeout, Connect: timeout, First: p.limit,
	})
	require.NoError(p, err)
	return c
}

func (c *registerClients) awaitReplies() {
	c.Helper()
	before := c.replies.Load()
	c.await("the clients get replies", func() bool { return c.replies.Load() >= before+16 })
}

// finish requires a linearizable history.
func (c *registerClients) finish() workload.Stats {
	c.recording.Stop()
	ctx, cancel := context.WithTimeout(c.Context(), c.limit)
	defer cancel()
	require.NoError(c, c.recording.LastReads(ctx))
	verdict, err := check.Check(c.recording.Finish(c.began), check.Limits{Time: time.Minute})
	require.NoError(c, err)
	require.True(c, verdict.Passed(), verdict.Message)
	c.Logf("%d operations are %s", verdict.Operations, verdict.Result)
	return c.recording.Stats()
}

// transfers are a download and an upload, each as fast as it can go.
type transfers struct {
	*probeLoad
	download, upload *transfer
}

// transfer is the client's end of one.
type transfer struct {
	probe.Transfer
	conn  net.Conn
	ended chan struct{}
	err   error // set before that is closed
}

func (l *probeLoad) startTransfers() *transfers {
	start := func(port int, run func(*transfer) error) *transfer {
		t := &transfer{Transfer: probe.Transfer{Seed: rand.Uint64()}, conn: l.dial(port), ended: make(chan struct{})}
		require.NoError(l, binary.Write(t.conn, binary.BigEndian, t.Seed))
		go func() {
			defer close(t.ended)
			t.err = run(t)
		}()
		return t
	}
	return &transfers{
		probeLoad: l,
		download:  start(probe.DownloadPort, func(t *transfer) error { return t.Receive(t.conn) }),
		upload:    start(probe.UploadPort, func(t *transfer) error { return t.Send(t.conn) }),
	}
}

func (t *transfer) hasEnded() bool {
	select {
	case <-t.ended:
		return true
	default:
		return false
	}
}

// verified returns the bytes that the receivers of the download and of the upload have verified. Both must still be running.
func (s *transfers) verified() [2]int64 {
	s.Helper()
	r := s.ask("report")
	require.Empty(s, r.Failures)
	for name, t := range map[string]*transfer{"download": s.download, "upload": s.upload} {
		if t.hasEnded() {
			s.Fatalf("the %s has ended after %d bytes: %v", name, t.Bytes(), t.err)
		}
	}
	return [2]int64{s.download.Bytes(), r.Transfers[s.upload.Seed]}
}

// advanced reports whether both transfers have moved by so many bytes.
func (s *transfers) advanced(before [2]int64, by int64) bool {
	now := s.verified()
	return min(now[0]-before[0], now[1]-before[1]) >= by
}

func (s *transfers) awaitProgress() {
	s.Helper()
	before := s.verified()
	s.await("both transfers continue", func() bool { return s.advanced(before, 256<<10) })
}

// flowWindow is the time before the fault in which both transfers must have moved.
const flowWindow = 10 * time.Second

// awaitFlow returns as soon as both transfers have moved within half of flowWindow, with the time since when they have.
func (s *transfers) awaitFlow() (from time.Time) {
	s.Helper()
	s.await("both transfers flow", func() bool {
		from = time.Now()
		for before := s.verified(); time.Since(from) < flowWindow/2; time.Sleep(20 * time.Millisecond) {
			if s.advanced(before, 32<<10) {
				return time.Since(from) < flowWindow/2
			}
		}
		return false
	})
	return from
}

// awaitReset requires that a guest which was booted again ends both connections, and that the download had no wrong byte.
func (s *transfers) awaitReset() {
	s.Helper()
	_, _ = s.download.conn.Write([]byte{0}) // only what it sends makes a receiver notice; an error says that it has already
	s.await("the old connections have ended", func() bool { return s.download.hasEnded() && s.upload.hasEnded() })
	require.NoError(s, s.download.err)
	require.Error(s, s.upload.err)
}

// finish ends both transfers, and requires that each receiver has verified exactly what was sent.
func (s *transfers) finish() {
	s.Helper()
	s.upload.Stop()
	_, err := s.download.conn.Write([]byte{0})
	require.NoError(s, err)
	var r reading
	s.await("both transfers have arrived", func() bool {
		ended := s.download.hasEnded() && s.upload.hasEnded()
		r = s.ask("report")
		require.Empty(s, r.Failures)
		return ended && r.Transfers[s.upload.Seed] >= s.upload.Bytes()
	})
	require.NoError(s, s.download.err)
	require.NoError(s, s.upload.err)
	require.Equal(s, r.Transfers[s.download.Seed], s.download.Bytes(), "bytes of the download")
	require.Equal(s, s.upload.Bytes(), r.Transfers[s.upload.Seed], "bytes of the upload")
	s.Logf("%d KiB downloaded and %d KiB uploaded, each byte once", s.download.Bytes()>>10, s.upload.Bytes()>>10)
}
