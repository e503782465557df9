package machine

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/faults"
	"holdfast/sim"
	"holdfast/sim/client"
	"holdfast/sim/guest"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// rig is two hosts and the VM db. The test plays the daemons' part.
type rig struct {
	*testing.T
	lan  *LAN
	a, b *Machine

	mu   sync.Mutex
	disk []byte // both hosts serve it
}

type noRecorder struct{}

func (noRecorder) Begin(int64, client.Op) int              { return 0 }
func (noRecorder) End(int, client.Outcome, *client.Result) {}

func bubble(t *testing.T, service guest.Service, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, lan: NewLAN(1, func(_, _ netip.Addr) bool { return true }), disk: make([]byte, diskSectors*sectorSize)}
		defer func() { require.NoError(t, r.lan.Close()) }()
		require.NoError(t, r.lan.AddVM(sim.VM{Name: "db", Service: service, Clients: 4, Rate: 100, Keys: 8, Recorder: noRecorder{}}))
		r.a, r.b = must(r.lan.NewMachine("a", t.TempDir())), must(r.lan.NewMachine("b", t.TempDir()))
		r.lan.StartClients()
		test(r)
	})
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// start starts a process that serves the disk.
func (r *rig) start(m *Machine, running bool) *Process {
	p := m.StartProcess()
	l := must(p.ListenDisk("db.disk"))
	must(p.Attacher().Attach(hypervisor.ServedDisk{Name: "db", Socket: "db.disk", Size: int64(len(r.disk))}, running))
	export := &nbd.Export{Size: int64(len(r.disk)), Room: nbd.NewRoom(32 << 20), Handle: r.handle}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go export.Serve(context.Background(), conn)
		}
	}()
	return p
}

func (r *rig) handle(q *nbd.Request, _ bool) {
	var read [][]byte
	r.mu.Lock()
	if copy(r.disk[q.Offset:], q.Data); q.Op == nbd.Read {
		read = append(read, slices.Clone(r.disk[q.Offset:][:q.Length]))
	}
	r.mu.Unlock()
	q.Reply(nil, read...)
}

// snapshot returns a function that puts the disk back to what it is now.
func (r *rig) snapshot() (restore func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := slices.Clone(r.disk)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		copy(r.disk, old)
	}
}

func (r *rig) create(p *Process) (hypervisor.Domain, hypervisor.NIC) {
	d := must(p.Hypervisor().Create(context.Background(), hypervisor.Definition{Name: "db"}, hypervisor.Memory{VM: 1}))
	return d, must(d.NICs())[0]
}

// boot runs db with its output passing, until it serves.
func (r *rig) boot(p *Process) (hypervisor.Domain, hypervisor.NIC) {
	d, c := r.create(p)
	require.NoError(r, c.Pass())
	require.NoError(r, d.Run())
	require.NotZero(r, r.answers(2*time.Second))
	return d, c
}

// answers returns how many operations are answered within a time.
func (r *rig) answers(within time.Duration) uint64 {
	before := r.lan.ClientStats("db").Answered
	time.Sleep(within)
	return r.lan.ClientStats("db").Answered - before
}

// checkpoint copies all of a guest's memory while it runs, then suspends it. It returns what makes a twin continue from there.
func (r *rig) checkpoint(d hypervisor.Domain, skipFirstDirty bool) (s hypervisor.Source, resume func(*Process)) {
	s = must(d.Source())
	var all, dirty state.Pages
	require.NoError(r, s.Read(must(s.All()), &all))
	time.Sleep(200 * time.Millisecond)
	require.NoError(r, s.Stop(context.Background()))
	machine := must(s.Take(&dirty))
	return s, func(p *Process) {
		d, c := r.create(p)
		twin := must(d.Twin())
		write := func(pages *state.Pages, first int) {
			encoded, _ := new(state.Encoder).Encode(nil, pages, first)
			require.NoError(r, twin.Write(must(state.Decode(encoded))))
		}
		if write(&all, 0); skipFirstDirty {
			write(&dirty, 1)
		} else {
			write(&dirty, 0)
		}
		require.NoError(r, twin.Load(&machine))
		require.NoError(r, c.Pass())
		require.NoError(r, d.Run())
		require.NoError(r, c.Announce())
	}
}

func (r *rig) brokenRules() (rules []string) {
	for _, v := range r.lan.Violations() {
		rules = append(rules, v.Rule)
	}
	return rules
}

func TestSessionsSurviveAFailover(t *testing.T) {
	bubble(t, guest.Log, func(r *rig) {
		d, _ := r.boot(r.start(r.a, false))
		_, resume := r.checkpoint(d, false)
		require.NoError(r, r.a.PowerOff(faults.UnsyncedLost))
		resume(r.start(r.b, false))
		require.NotZero(r, r.answers(2*time.Second))
		require.Zero(r, r.lan.ClientStats("db").Resets)
		require.Equal(r, Counts{Boots: 1, Resumes: 1}, r.lan.Counts("db"))
		require.Equal(r, GuestState{Exists: true, Running: true, Serving: true}, r.b.Guest("db"))
		require.Empty(r, r.lan.Violations())
	})
}

func TestGuestNoticesAMissingPage(t *testing.T) {
	bubble(t, guest.Registers, func(r *rig) {
		d, _ := r.boot(r.start(r.a, false))
		_, resume := r.checkpoint(d, true)
		require.NoError(r, r.a.PowerOff(faults.UnsyncedLost))
		resume(r.start(r.b, false))
		time.Sleep(2 * time.Second)
		require.Equal(r, []string{"R3"}, r.brokenRules())
	})
}

func TestGuestNoticesADiskOfAnotherInstant(t *testing.T) {
	for _, behind := range []bool{true, false} {
		bubble(t, guest.Log, func(r *rig) {
			d, _ := r.boot(r.start(r.a, false))
			restore := r.snapshot()
			s, resume := r.checkpoint(d, false)
			require.NoError(r, s.Resume())
			time.Sleep(200 * time.Millisecond)
			require.NoError(r, r.a.PowerOff(faults.UnsyncedLost))
			if synctest.Wait(); behind {
				restore()
			}
			resume(r.start(r.b, false))
			time.Sleep(time.Millisecond)
			require.Equal(r, []string{"R6"}, r.brokenRules())
		})
	}
}

func TestDiskAndPlugOutliveTheProcess(t *testing.T) {
	bubble(t, guest.Log, func(r *rig) {
		p := r.start(r.a, false)
		d, c := r.boot(p)
		p.Kill()
		require.ErrorIs(r, c.Shut(), ErrKilled)
		require.ErrorIs(r, d.Destroy(context.Background()), ErrKilled)
		time.Sleep(time.Second)
		require.Zero(r, r.answers(time.Second), "writes wait for a daemon")
		p = r.start(r.a, true)
		require.Len(r, must(p.Hypervisor().Remembered()), 1)
		require.NotZero(r, r.answers(time.Second))
		require.Zero(r, r.lan.ClientStats("db").Resets)
		require.Empty(r, r.lan.Violations())
	})
}

func TestPlugReleasesOnlyWhatIsBeforeTheMark(t *testing.T) {
	bubble(t, guest.Registers, func(r *rig) {
		_, c := r.boot(r.start(r.a, false))
		require.NoError(r, c.Hold())
		require.NoError(r, c.Mark())
		time.Sleep(time.Millisecond)
		require.Zero(r, r.answers(100*time.Millisecond))
		require.True(r, c.HasOutput(nil))
		require.NoError(r, c.Release())
		require.Zero(r, r.answers(time.Millisecond))
		require.NoError(r, c.Mark())
		require.NoError(r, c.Release())
		require.EqualValues(r, 4, r.answers(100*time.Millisecond), "one for each client")
		require.NoError(r, c.Drop())
		require.NoError(r, c.Pass())
		require.Zero(r, r.answers(time.Millisecond))
	})
}

func TestTunnelCarriesTrafficPastABrokenNIC(t *testing.T) {
	bubble(t, guest.Registers, func(r *rig) {
		p := r.start(r.a, false)
		_, c := r.boot(p)
		r.a.SetNIC(false)
		require.False(r, must(p.Hypervisor().Connected(nil)))
		a, b := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		require.NoError(r, c.Lead(hypervisor.Tunnel{VM: 1, Here: a, There: b}))
		time.Sleep(time.Millisecond)
		require.Zero(r, r.answers(time.Second), "nobody is at the other end")
		require.NoError(r, r.b.StartProcess().Hypervisor().Carry(hypervisor.Definition{Name: "db"}, hypervisor.Tunnel{VM: 1, Here: b, There: a}))
		require.NotZero(r, r.answers(2*time.Second))
	})
}

func TestCallsHangWhileGuestsRun(t *testing.T) {
	bubble(t, guest.Log, func(r *rig) {
		_, c := r.boot(r.start(r.a, false))
		r.a.HangCalls(true)
		done := make(chan error, 1)
		go func() { done <- c.Announce() }()
		require.NotZero(r, r.answers(time.Second))
		require.Empty(r, done)
		r.a.HangCalls(false)
		require.NoError(r, <-done)
		r.a.Freeze(true)
		time.Sleep(time.Millisecond)
		require.Zero(r, r.answers(time.Second))
		r.a.Freeze(false)
		require.NotZero(r, r.answers(2*time.Second))
	})
}
