package certify

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/lab/agent"
)

// fakeInsider has a guest that comes to each stage on host a at once, but for those that never come.
type fakeInsider struct {
	fakeDriver
	never script.Stage

	mu       sync.Mutex
	events   []*v1.Event
	commands []string
	asked    int
}

func (*fakeInsider) Halts(script.Stage) error  { return nil }
func (*fakeInsider) Tells(script.Event) error  { return nil }
func (*fakeInsider) Takes(*faults.Fault) error { return nil }
func (*fakeInsider) Members() bool             { return false }
func (f *fakeInsider) tell(kind, vm, at string) {
	f.events = append(f.events, &v1.Event{Number: uint64(len(f.events) + 1), Kind: kind, Vm: vm, Member: at})
}

func (f *fakeInsider) At(ctx context.Context, _ *Pool, machine string, stage script.Stage, _ int, there func()) error {
	if machine != "a" || stage == f.never {
		<-ctx.Done()
		return ctx.Err()
	}
	there()
	return nil
}

func (f *fakeInsider) Events(_ context.Context, _ *Pool, machine string) ([]*v1.Event, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if machine == "b" {
		return nil, errors.New("it is just starting")
	}
	if f.asked++; f.asked == 2 {
		f.tell("fenced", guestName, "a")
		f.tell("promoted", guestName, "a")
	}
	return f.events, nil
}

func (f *fakeInsider) Submit(_ context.Context, _ *Pool, command *faults.Fault) error {
	f.commands = append(f.commands, command.String())
	return nil
}

// A fault strikes at its stage, once; what the daemon told before the script's clock began does not count.
func TestStagesEventsAndOrders(t *testing.T) {
	l, d := newFakeLab(t), &fakeInsider{}
	d.tell("exposed", guestName, "a")
	result := play(t, l, d, `when db stage captured after 100ms hang-vm db for 200ms
when db stage sealed after 100ms delay 300ms migrate db
at 600ms maintain a for 100ms as victim
run 1s
expect event fenced(db)
expect event fenced(a)
expect event fenced(victim)
expect no event exposed(db)
expect promotions(db) = 1
expect converged within 5s
`)
	require.Equal(t, reports.Pass, result.Scenario.Outcome, result.Scenario.Failures)
	require.Equal(t, []string{"pause a", "unpause a"}, l.acts)
	require.Equal(t, []string{"migrate vm", "maintain a for 100ms", "resume a"}, d.commands)
}

func TestStageThatNeverComes(t *testing.T) {
	result := play(t, newFakeLab(t), &fakeInsider{never: script.StageSealed}, "when db stage sealed hang-vm db for 200ms\nrun 500ms\nexpect converged within 5s\n")
	require.Equal(t, reports.Liveness, result.Scenario.Outcome)
	require.Equal(t, "line 7: db never came to the stage sealed", result.Scenario.Failures[0].Text)
}

// talking is a host on which a command says something, and waits for the end of its input.
type talking struct {
	Lab
	Dom0
	ended chan string
}

func (h talking) Host(context.Context, string) Dom0 { return h }

func (h talking) Exec(ctx context.Context, cmd agent.Command) (int, error) {
	if _, err := cmd.Out.Write([]byte("there\n")); err != nil {
		return 0, err
	}
	if _, err := io.Copy(io.Discard, cmd.In); err != nil {
		return 0, err
	}
	h.ended <- cmd.Args[5]
	return 0, ctx.Err()
}

// A daemon that stands still is let go on even if nobody wants to know any more that it does.
func TestDaemonIsLetGoOn(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	h := talking{ended: make(chan string, 1)}
	p := &Pool{Lab: h}
	p.Guest.Name = guestName
	require.NoError(t, (&holdfast{}).At(ctx, p, "a", script.StageSealed, 0, cancel))
	require.Equal(t, "sealed", <-h.ended)
}

// local is a host whose commands run on this machine.
type local struct {
	Lab
	Dom0
}

func (h local) Host(context.Context, string) Dom0 { return h }

func (local) Exec(ctx context.Context, cmd agent.Command) (int, error) {
	c := exec.CommandContext(ctx, cmd.Args[0], cmd.Args[1:]...)
	c.Stdin = cmd.In
	return 0, c.Run()
}

// Who still waits is interrupted, not killed: both hosts may get to a stage in the same moment, and only the command lets its daemon go on.
func TestWaitingCommandIsInterrupted(t *testing.T) {
	folder := t.TempDir()
	const waits = "#!/bin/sh\ntrap 'exit 0' TERM\n: > \"$0.waits\"\nwhile sleep 0.01; do :; done\nexit 1\n"
	require.NoError(t, os.WriteFile(filepath.Join(folder, "holdfast"), []byte(waits), 0o700))
	t.Setenv("PATH", folder+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- (&holdfast{}).At(ctx, &Pool{Lab: local{}}, "b", script.StageIntentMarked, 0, nil) }()
	require.Eventually(t, func() bool {
		_, err := os.Stat(filepath.Join(folder, "holdfast.waits"))
		return err == nil
	}, time.Minute, time.Millisecond)
	cancel()
	require.NoError(t, <-ended)
}

// fakeMonitored has checkpoints, and metrics about them.
type fakeMonitored struct{ fakeDriver }

func (fakeMonitored) Checkpoints() bool                         { return true }
func (fakeMonitored) Repairs(context.Context, *Pool) bool       { return false }
func (fakeMonitored) Stop(context.Context, *Pool, string) *Stop { return &Stop{CopyNS: 7} }

func TestCheckpointPhasesOutliveThePrimary(t *testing.T) {
	result := play(t, newFakeLab(t), fakeMonitored{fakeDriver{state: State{"nobody starts it again", true}}}, "at 1s power-off primary(db)\nrun 1100ms\n")
	require.Equal(t, &Stop{CopyNS: 7}, result.Real.Stop)
}
