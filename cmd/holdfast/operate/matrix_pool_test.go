package operate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/fakehelper"
	inmemory "holdfast/xen/testbed/memory"
)

// matrixSituation is a row of the matrix: work that is held in a phase until matrixPool.release.
type matrixSituation struct {
	name string
	// command is that of its operation, and phase that of its activity.
	command, phase string
	begin          func(*matrixPool)

	stoppedFirst bool // an operator has stopped db before it
	replaces     bool // it gives db the disk beforePatch
	stalls       bool // it cannot write that, and its operation has ended
}

var matrixSituations = []*matrixSituation{
	{name: "guest is restarting", command: "configure", phase: "restarting", begin: func(g *matrixPool) {
		g.holdShutdown(g.A)
		succeeds(g.t, g.B, "config", "db", "memory=2M", "--restart", "--timeout", "1h", "--no-wait")
	}},
	{name: "revert is staging", command: "revert_snapshot", phase: "staging", replaces: true, begin: revertHeldAt("a stages")},
	{name: "revert is keeping", command: "revert_snapshot", phase: "keeping", replaces: true, begin: revertHeldAt("b keeps")},
	{name: "revert is writing", command: "revert_snapshot", phase: "writing", replaces: true, begin: revertHeldAt("a writes")},
	{name: "revert has stalled", command: "revert_snapshot", phase: "stalled", replaces: true, stalls: true, begin: revertHeldAt("a writes")},
	{name: "revert is resyncing", command: "revert_snapshot", phase: "resyncing", replaces: true, begin: revertHeldAt("b stages")},
	{name: "file is staging", command: "restore", phase: "staging", replaces: true, stoppedFirst: true, begin: restoreHeldAt("a stages")},
	{name: "file is writing", command: "restore", phase: "writing", replaces: true, stoppedFirst: true, begin: restoreHeldAt("a writes")},
	{name: "stored backup awaits the guest", command: "restore_backup", phase: "keeping", replaces: true, begin: func(g *matrixPool) {
		g.holdShutdown(g.A)
		succeeds(g.t, g.B, "restore", "db", "good.tar", "--from", "nas", "--confirm", "db", "--timeout", "1h", "--no-wait")
	}},
	{name: "host is evacuating", command: "maintain", phase: "maintenance", begin: func(g *matrixPool) {
		g.holdAt("b creates db", func() { succeeds(g.t, g.B, "maintain", "a", "--no-wait") })
	}},
	{name: "host is ready", command: "maintain", phase: "maintenance", begin: releaseA},
	{name: "host is ready and VM is off", command: "maintain", phase: "maintenance", stoppedFirst: true, begin: releaseA},
	{name: "pool is going down", command: "power_down", phase: "powering-down", begin: func(g *matrixPool) {
		g.holdShutdown(g.B) // of web
		succeeds(g.t, g.W, "power-down", "--confirm", "plant", "--timeout", "1h", "--no-wait")
	}},
}

func revertHeldAt(step string) func(*matrixPool) {
	return func(g *matrixPool) {
		g.holdAt(step, func() { succeeds(g.t, g.A, append(revertToGood, "--no-wait")...) })
	}
}

func restoreHeldAt(step string) func(*matrixPool) {
	return func(g *matrixPool) {
		restore := func() {
			run(g.waiting, io.Discard, g.A.Socket, "restore", "db", g.dir+"/good.tar", "--confirm", "db", "--no-wait")
		}
		g.holdAt(step, func() { g.work.Go(restore) }) // its record has the outcome
	}
}

func releaseA(g *matrixPool) { succeeds(g.t, g.B, "maintain", "a") }

func (s *matrixSituation) holds(status *v1.StatusResponse) bool {
	return slices.ContainsFunc(status.Activities, func(a *v1.Activity) bool { return a.Phase == s.phase })
}

// poolLayout is what a pool has before its situation begins.
type poolLayout string

const (
	twoHosts         poolLayout = "two hosts"
	withSpareHost    poolLayout = "spare host"
	withRecoveryCopy poolLayout = "recovery copy" // and no snapshot but the one that a revert needs
)

// firstContent is in the snapshot and the backup "first", which commands restore. Situations restore "good", which has beforePatch.
var firstContent = blocks{"A": diskBlocks}

// matrixPool is a pool in a situation. Before that, a ran db, with the disk afterPatch, and b ran web.
type matrixPool struct {
	*diskGuest
	situation *matrixSituation
	tally     *matrixTally
	members   map[string]*daemontest.Member
	dir       string // the destination nas
	record    string // the ID of the situation's operation

	held     atomic.Pointer[heldStep]
	released chan struct{}
	release  func()

	attempts    []*matrixAttempt
	disturbed   bool // a command was accepted that may change the situation's outcome
	blocked     bool // one waits for an operator
	waiting     context.Context
	stopWaiting func()
	work        sync.WaitGroup

	powersOff map[*daemontest.Member]chan int // gets the number of its domains when a host asks for that
	mu        sync.Mutex
	boots     []matrixBoot
}

type heldStep struct {
	name  string
	reach func()
}

type matrixBoot struct {
	vm, host string
	time     time.Time
}

func startMatrixPool(t *testing.T, s *matrixSituation, layout poolLayout, tally *matrixTally) *matrixPool {
	root := t.TempDir()
	p := daemontest.Start(t)
	g := &matrixPool{
		situation: s, tally: tally, dir: acceptedFolder(t, root), released: make(chan struct{}),
		members: map[string]*daemontest.Member{"a": p.A, "b": p.B, "w": p.W}, powersOff: map[*daemontest.Member]chan int{},
	}
	g.waiting, g.stopWaiting = context.WithCancel(t.Context())
	g.release = sync.OnceFunc(func() {
		close(g.released)
		p.A.Host.Fail(inmemory.Ending, 0)
		p.B.Host.Fail(inmemory.Ending, 0)
	})
	t.Cleanup(func() {
		g.release()
		g.work.Wait()
		if t.Failed() {
			holdfast(t, p.W.Socket, "status")
			holdfast(t, p.W.Socket, "events")
		}
	})
	g.equip(p.A)
	g.equip(p.B)
	allowRoot(root, p.A, p.B)

	g.diskGuest = newDiskGuest(t, p, "ha")
	p.B.Protect("web", "ha")
	g.addSources(layout)
	if layout != twoHosts {
		g.members["c"] = p.Join("c")
		g.W.Await(func(s *v1.StatusResponse) bool {
			return s.Redundant && memberNamed(s, "c").GetState() == v1.Member_WELL
		})
	}
	if layout == withRecoveryCopy {
		succeeds(t, g.A, "recovery", "add", "db", "--on", "c", "--when-ready")
	}
	time.Sleep(settleTime) // or no daemon may be restarted yet
	if s.stoppedFirst {
		succeeds(t, g.A, "stop", "db")
	}
	g.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

	s.begin(g)
	time.Sleep(2 * time.Second) // all that is not held has come to rest
	g.W.Await(s.holds)
	operations := operationsOn(t, g.W)
	g.record = operations[slices.IndexFunc(operations, func(op *v1.Operation) bool { return op.Command == s.command })].Id
	return g
}

// equip gives a host the hooks with which it is held and watched, from its next start on.
func (g *matrixPool) equip(m *daemontest.Member) {
	name, powersOff := m.Name(), make(chan int, 1)
	g.powersOff[m] = powersOff
	m.Scrub = 24 * time.Hour // it would only cost time
	m.Devices = hookedDevices(func(path string, at int64) error {
		if g.held.Load() == nil {
			return nil
		}
		return g.pass(name + " " + revertStep(m, path, at))
	})
	m.Host.Load(func(vm string) error {
		g.mu.Lock()
		g.boots = append(g.boots, matrixBoot{vm, name, time.Now()})
		g.mu.Unlock()
		return g.pass(name + " creates " + vm)
	})
	m.ShutDown = func() error {
		domains, err := m.Host.Remembered()
		powersOff <- len(domains)
		return err
	}
	m.Helper = fakehelper.New(m.Name(), func() {}).Serve
	m.Version, m.Installed = "1.0", func(context.Context) (string, error) { return "1.1", nil }
	m.Restart = func() {
		g.work.Go(func() {
			m.Stop()
			m.Version = "1.1"
			m.Start()
		})
	}
	m.Reset = func() error {
		g.work.Go(func() {
			m.PowerOff()
			time.Sleep(10 * time.Second)
			m.Boot += "+"
			m.PowerOn()
		})
		return nil
	}
}

// addSources takes db through three contents, and keeps the first two. It also makes the files that commands name.
func (g *matrixPool) addSources(layout poolLayout) {
	t := g.t
	keep := func(name string, withSnapshot bool) {
		succeeds(t, g.A, "backup", "db", filepath.Join(g.dir, name+".tar"))
		if withSnapshot {
			succeeds(t, g.A, "snapshot", "take", "db", name)
		}
	}
	if layout == twoHosts {
		keep("first", true)
	}
	g.writes(g.A, "B", 128)
	keep("good", layout == twoHosts || g.situation.command == "revert_snapshot")
	g.writes(g.A, "C", diskBlocks)

	require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes)) // for grow
	succeeds(t, g.A, "destination", "add", "nas", g.dir)
	g.A.WriteConfig("new2", "name = 'new2'\ntype = 'pvh'\nmemory = 1\n")
	g.fill(filepath.Join(g.dir, "spare.img"), "S", 1)
	require.NoError(t, os.WriteFile(filepath.Join(g.dir, "vm.xva"), exporttest.Tar(t, exporttest.XVA(make([]byte, 512))...), 0o600))
}

func (g *matrixPool) holdShutdown(m *daemontest.Member) { m.Host.Fail(inmemory.Ending, 1_000_000) }

// holdAt begins some work, and returns when that has reached a step.
func (g *matrixPool) holdAt(step string, begin func()) {
	reached := make(chan struct{})
	g.held.Store(&heldStep{step, sync.OnceFunc(func() { close(reached) })})
	begin()
	select {
	case <-reached:
	case <-time.After(time.Minute):
		require.FailNow(g.t, "the work has not reached its step", step)
	}
}

// pass is called by a host before each step.
func (g *matrixPool) pass(step string) error {
	held := g.held.Load()
	if held == nil || held.name != step {
		return nil
	}
	held.reach()
	if !g.situation.stalls {
		<-g.released
	}
	select {
	case <-g.released:
		return nil
	default:
		return errors.New("the disk is broken")
	}
}

// bootsSince returns the domains that were created after a time. An empty VM or host stands for any.
func (g *matrixPool) bootsSince(since time.Time, vm, host string) (found []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range g.boots {
		if b.time.After(since) && cmp.Or(vm, b.vm) == b.vm && cmp.Or(host, b.host) == b.host {
			found = append(found, b.vm+" on "+b.host)
		}
	}
	return found
}

// matrixAttempt is a command that was given.
type matrixAttempt struct {
	command *matrixCommand

	answered chan struct{} // closed when there is an answer
	answer   *v1.DoResponse

	ended     chan struct{} // closed when the rest is set
	outcome   *v1.Operation
	endedAt   time.Time
	hadEffect bool
}

// progress returns the answer, or nil if there is none yet, and whether the operation has ended.
func (a *matrixAttempt) progress() (answer *v1.DoResponse, ended bool) {
	select {
	case <-a.ended:
		return a.answer, true
	default:
	}
	select {
	case <-a.answered:
		return a.answer, false
	default:
		return nil, false
	}
}

func (g *matrixPool) requestFor(c *matrixCommand, s *v1.StatusResponse, dryRun bool) *v1.DoRequest {
	r := c.parse(g.t, g.dir)
	r.OrderId, r.DryRun = rand.Text(), dryRun
	switch {
	case r.GetDrill() != nil:
		r.Expect = memberNamed(s, r.Confirm).Boot
	case r.Confirm == "db" && r.GetDeleteSnapshot() == nil:
		r.Expect = find(s, "db").Revision
	}
	return r
}

func (g *matrixPool) socketFor(c *matrixCommand) string { return g.members[cmp.Or(c.via, "w")].Socket }

// send returns the answer to a command. A command line also waits for the effect.
func (g *matrixPool) send(ctx context.Context, c *matrixCommand, r *v1.DoRequest) *v1.DoResponse {
	if c.line != "" {
		args := strings.Fields(c.line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "{dir}", g.dir)
		}
		if r.DryRun {
			args = append(args, "--dry-run")
		}
		var out strings.Builder
		text, code := run(ctx, &out, g.socketFor(c), args...)
		states := map[int]v1.DoResponse_State{0: v1.DoResponse_DONE, exitRefused: v1.DoResponse_REFUSED}
		return &v1.DoResponse{State: cmp.Or(states[code], v1.DoResponse_NOT_KNOWN), Text: out.String() + text}
	}
	for {
		answer, err := daemontest.Client(g.socketFor(c)).Do(ctx, connect.NewRequest(r))
		if err != nil {
			return &v1.DoResponse{State: v1.DoResponse_NOT_KNOWN, Text: err.Error()}
		}
		if answer.Msg.State != v1.DoResponse_ACCEPTED {
			return answer.Msg
		}
	}
}

// give gives a command, and follows it in the background. Its effect is looked for at once, because later work may undo it.
func (g *matrixPool) give(c *matrixCommand, r *v1.DoRequest) *matrixAttempt {
	a := &matrixAttempt{command: c, answered: make(chan struct{}), ended: make(chan struct{})}
	g.attempts = append(g.attempts, a)
	g.work.Go(func() {
		defer close(a.ended)
		a.answer = g.send(g.waiting, c, r)
		close(a.answered)
		a.outcome, a.endedAt = g.outcomeOf(c, r, a.answer), time.Now()
		a.hadEffect = c.effect == nil || a.outcome.State == v1.Operation_SUCCEEDED && g.shows(c.effect)
	})
	return a
}

func (g *matrixPool) outcomeOf(c *matrixCommand, r *v1.DoRequest, answer *v1.DoResponse) *v1.Operation {
	switch {
	case answer.State == v1.DoResponse_REFUSED:
		return &v1.Operation{State: v1.Operation_REFUSED, Text: answer.Text}
	case answer.State == v1.DoResponse_NOT_KNOWN && g.waiting.Err() != nil:
		return &v1.Operation{State: v1.Operation_RUNNING, Text: answer.Text}
	case answer.State == v1.DoResponse_NOT_KNOWN:
		return &v1.Operation{State: v1.Operation_NOT_KNOWN, Text: answer.Text}
	case answer.OperationId == "":
		return &v1.Operation{State: v1.Operation_SUCCEEDED, Text: answer.Text}
	}
	outcome := &v1.Operation{State: v1.Operation_SUCCEEDED, Text: answer.Text}
	for op, err := range api.Follow(g.waiting, daemontest.Client(g.socketFor(c)), r, answer) {
		if err != nil {
			return &v1.Operation{State: v1.Operation_RUNNING, Text: outcome.Text + ": " + err.Error()}
		}
		if outcome = op; op.State != v1.Operation_RUNNING || op.Code == "OFF" {
			break
		}
	}
	return outcome
}

// shows reports whether the witness sees an effect. It may hear of a decision a moment after the member that has answered.
func (g *matrixPool) shows(effect func(*matrixPool, *v1.StatusResponse) bool) bool {
	for range 10 {
		if s := g.W.Status(); s != nil && effect(g, s) {
			return true
		}
		time.Sleep(100 * time.Millisecond)
	}
	return false
}
