package daemon_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

func TestMain(m *testing.M) {
	daemontest.Main()
	os.Exit(m.Run())
}

// misfortune is what happens in a round. power: a host loses it, and may start the guest again from its own copy, which lacks what was not flushed.
type misfortune struct {
	name  string
	power bool
	do    func(p *daemontest.Pool, one, other *daemontest.Member)
}

// misfortunes happen while a guest writes. one is a host or, of those that can do without a disk, the witness.
var misfortunes = []misfortune{
	{"a host loses power", true, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Kill()
		pause(5000)
		one.Start()
	}},
	{"both hosts lose power", true, func(_ *daemontest.Pool, one, other *daemontest.Member) {
		one.Kill()
		pause(200)
		other.Kill()
		pause(3000)
		other.Start()
		pause(3000)
		one.Start()
	}},
	{"the second host loses power while the first comes back", true, func(_ *daemontest.Pool, one, other *daemontest.Member) {
		one.Kill()
		pause(4000)
		one.Start()
		pause(3000)
		other.Kill()
		pause(1000)
		other.Start()
	}},
	{"a host stands still", false, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Pause()
		pause(8000)
		one.Continue()
	}},
	{"a daemon ends and begins anew", false, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Stop()
		pause(1000)
		one.Start()
	}},
	{"a link is cut", false, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Fault("cut a1")
		pause(5000)
		one.Heal()
	}},
	{"both links between the hosts are cut", false, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Fault("cut a1")
		one.Fault("cut a2")
		one.Fault("cut mgmt")
		pause(8000)
		one.Heal()
	}},
	{"a disk fails to write", false, fails("write data")},
	{"a disk fails to read", false, fails("read data")},
	{"a disk is full", false, fails("full data")},
	{"a disk hangs", false, func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Fault("hang data")
		pause(2 * int(member.DiskTimeout.Milliseconds()))
		one.Heal()
	}},
	{"the records beside a disk cannot be written", false, fails("full marks")},
	{"a host loses power while a disk becomes larger", true, func(p *daemontest.Pool, one, _ *daemontest.Member) {
		answered := larger(p)
		pause(300)
		one.Kill()
		pause(3000)
		one.Start()
		answered()
	}},
	{"a disk becomes larger", false, func(p *daemontest.Pool, _, _ *daemontest.Member) { larger(p)() }},
	{"the witness is away", false, func(p *daemontest.Pool, _, _ *daemontest.Member) {
		p.W.Kill()
		pause(3000)
		p.W.Start()
	}},
}

func fails(what string) func(*daemontest.Pool, *daemontest.Member, *daemontest.Member) {
	return func(_ *daemontest.Pool, one, _ *daemontest.Member) {
		one.Fault(what)
		pause(4000)
		one.Heal()
	}
}

// larger has the first disk become larger, by less than an extent or by several. What it returns waits until that is
// decided, one way or the other.
func larger(p *daemontest.Pool) (answered func()) {
	info, err := os.Stat(p.A.Image("db"))
	if err != nil {
		panic(err)
	}
	size := info.Size() + sectorBytes*int64(1+rand.IntN(1000))
	if err := os.Truncate(p.A.Image("db"), size); err != nil {
		panic(err)
	}
	var commands sync.WaitGroup
	for _, m := range []*daemontest.Member{p.A, p.B} {
		commands.Go(func() { m.Grow("db", "xvda", size) })
	}
	return commands.Wait
}

// pause waits up to so many milliseconds: the moment is what the test is about.
func pause(most int) { time.Sleep(time.Duration(rand.IntN(most)) * time.Millisecond) }

// TestDiskTorture has misfortunes happen to the copies of two disks while a guest writes to them. After each of them everything is there that the guest was
// told, and both copies are equal. HOLDFAST_ROUNDS says how many; HOLDFAST_MISFORTUNE names one.
func TestDiskTorture(t *testing.T) {
	t.Parallel()
	p := daemontest.StartProcesses(t)
	loads := []*diskLoad{newDiskLoad("db", 4<<20+3*sectorBytes), newDiskLoad("db/xvdb", 1<<20+sectorBytes)}
	p.A.ProtectDisk("db", "ha", loads[0].size(), loads[1].size())
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.W.Await(redundant)
	var runsOn atomic.Pointer[daemontest.Member]
	where := func(s *v1.StatusResponse) {
		runsOn.Store(map[string]*daemontest.Member{"a": p.A, "b": p.B}[s.Vms[0].RunsOn])
	}
	for _, l := range loads {
		l.find = func() string {
			for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
				if s := m.StatusWithin(time.Second); s != nil && len(s.Vms) == 1 && s.Majority {
					where(s)
					return runsOn.Load().Disk(l.name)
				}
			}
			return ""
		}
	}
	only := os.Getenv("HOLDFAST_MISFORTUNE")
	rounds, resyncedBlocks := number("HOLDFAST_ROUNDS", 3), false
	for round := range rounds {
		m := misfortunes[rand.IntN(len(misfortunes))]
		for only != "" && m.name != only {
			m = misfortunes[rand.IntN(len(misfortunes))]
		}
		one, other := p.A, p.B
		if rand.IntN(2) == 0 {
			one, other = other, one
		}
		began := time.Now()
		t.Logf("round %d: %s, %s", round, m.name, one.Name())
		ctx, stop := context.WithCancel(context.Background())
		var guest sync.WaitGroup
		for _, l := range loads {
			guest.Go(func() { l.run(ctx) })
		}
		pause(1500)
		m.do(p, one, other)
		repaired := make(chan struct{})
		go func() {
			for again := time.Tick(3 * time.Second); ; {
				select {
				case <-again: // a disk that failed in several rounds is out of service until somebody says that it works
					p.W.Clear()
				case <-repaired:
					return
				}
			}
		}()
		for _, m := range []*daemontest.Member{one, other, p.W} {
			m.Await(redundant)
		}
		close(repaired)
		pause(500)
		stop()
		guest.Wait()
		for _, m := range []*daemontest.Member{p.A, p.B} {
			told := toldBy(t, m)
			require.Zero(t, told["differs a"]+told["differs b"], "the copies were compared, and nothing had changed one of them")
		}
		for _, l := range loads {
			for end := time.Now().Add(time.Minute); ; p.W.Await(redundant) {
				socket := l.find()
				before := inSync(runsOn.Load())
				if read := l.check(t, socket, !m.power); read != nil && before != "" {
					if err := equalCopies(p, l.name, read); inSync(runsOn.Load()) == before {
						require.NoError(t, err)
						break
					}
				}
				require.True(t, time.Now().Before(end), "the disk cannot be read while both copies count")
				time.Sleep(100 * time.Millisecond)
			}
			t.Logf("  %s: %d writes, %d flushes, %v", l.name, l.writes.Swap(0), l.flushes.Swap(0), time.Since(began).Round(time.Millisecond))
		}
		counts := runsOn.Load().Counts()
		t.Logf("  its daemon has resynced %d whole extents so far, and blocks of %d", counts.Extents, counts.Parts)
		resyncedBlocks = resyncedBlocks || counts.Parts > 0
	}
	require.True(t, resyncedBlocks || rounds < 30 || only != "", "no resync has copied single blocks")
}

// inSync returns the revision of the VM if its host counts on both copies, else nothing. The pool may decide about a misfortune when that is over, and
// a copy that it has given up may differ.
func inSync(host *daemontest.Member) string {
	if host == nil {
		return ""
	}
	s := host.Status()
	if s == nil || len(s.Vms) != 1 || s.Vms[0].State != v1.VM_REDUNDANT {
		return ""
	}
	return s.Vms[0].Revision
}

// equalCopies compares what lies on both hosts with what the guest reads.
func equalCopies(p *daemontest.Pool, name string, read []byte) error {
	guest, disk, _ := strings.Cut(name, "/")
	var rest [][]byte // what the disk has become larger by
	made := strings.TrimSuffix("data-"+disk, "-")
	for _, path := range []string{p.A.Image(name), filepath.Join(p.B.Copies(guest), made)} {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		rest = append(rest, b[len(read):])
		if !bytes.Equal(b[:len(read)], read) {
			for i := range read {
				if read[i] != b[i] {
					return fmt.Errorf("%s differs from byte %d on", path, i)
				}
			}
		}
	}
	if n := min(len(rest[0]), len(rest[1])); !bytes.Equal(rest[0][:n], rest[1][:n]) {
		return fmt.Errorf("the copies of %s differ in what is new", name)
	}
	return nil
}
