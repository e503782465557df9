package certify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/lab/agent"
)

func (*holdfast) Halts(s script.Stage) error {
	if slices.Contains(api.Stages(), api.Stage(s.String())) {
		return nil
	}
	return errors.New("the daemon does not come there, or does not tell")
}

func (*holdfast) Tells(e script.Event) error {
	if daemon.Tells(e.String()) {
		return nil
	}
	return errors.New("the daemon tells it the one who gave the order, and nobody else")
}

// standStill is what a host runs to have its daemon stand still at a stage. It says when that does, and is interrupted when its input ends.
const standStill = `exec 3<&0; (cat <&3; kill $$) >/dev/null 2>&1 & exec holdfast at "$@" -- sh -c 'echo there; cat'`

// interruptTime is how long a host may take for that.
const interruptTime = 10 * time.Second

// At has the command line of the host do it. That is not killed: its daemon may just have got there, and would stand for half a minute.
func (*holdfast) At(ctx context.Context, p *Pool, machine string, stage script.Stage, nth int, there func()) error {
	in, proceed := io.Pipe()
	defer proceed.Close()
	waiting, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() {
		_ = proceed.Close()
		time.AfterFunc(interruptTime, end)
	})()
	said := &once{do: func() {
		there()
		_ = proceed.Close()
	}}
	command := []string{"sh", "-c", standStill, "sh", p.Guest.Name, stage.String(), "--nth", fmt.Sprint(max(nth, 1))}
	code, err := p.Lab.Host(waiting, machine).Exec(waiting, agent.Command{Args: command, Dir: "/root", In: in, Out: said, Err: io.Discard})
	if err == nil && code != 0 {
		err = fmt.Errorf("%w: %s: exit code %d", errHost, strings.Join(command, " "), code)
	}
	return err
}

// once does something at the first word that is written to it, beside whoever writes.
type once struct {
	do   func()
	done bool
}

func (o *once) Write(text []byte) (int, error) {
	if !o.done {
		o.done = true
		go o.do()
	}
	return len(text), nil
}

func (*holdfast) Events(ctx context.Context, p *Pool, machine string) ([]*v1.Event, error) {
	text, err := p.Shell(ctx, machine, "holdfast events --all --json")
	if err != nil {
		return nil, err
	}
	var r v1.EventsResponse
	if err := protojson.Unmarshal([]byte(text), &r); err != nil {
		return nil, fmt.Errorf("holdfast events says %s: %w", lastLines(text, 1), err)
	}
	return r.Events, nil
}

func (*holdfast) Takes(f *faults.Fault) error {
	_, err := commandOf(f)
	return err
}

// commandOf returns the command with which an operator gives a command.
func commandOf(f *faults.Fault) (string, error) {
	switch f.Kind {
	case faults.Migrate:
		if f.Move != faults.MoveAbsent {
			return fmt.Sprintf("migrate %s --%s", f.VM, f.Move), nil
		}
		return "migrate " + f.VM, nil
	case faults.Maintain:
		return "maintain " + f.Member.Name, nil
	case faults.Resume:
		return "resume " + f.Member.Name, nil
	case faults.ClearFaults:
		return "clear", nil
	case faults.Override:
		return fmt.Sprintf("declare-dead %s --confirm %[1]s", f.Peer.Name), nil
	case faults.ForceStart:
		return fmt.Sprintf("force-start %s --confirm %[1]s --on %s", f.VM, f.Member.Name), nil
	}
	return "", errors.New("the driver does not give that order")
}

// Submit gives it where a majority is heard. That it is refused is an answer, which the script's expectations judge.
func (*holdfast) Submit(ctx context.Context, p *Pool, f *faults.Fault) error {
	command, err := commandOf(f)
	if err != nil {
		return err
	}
	machines, refused := p.Machines(), "1"
	if f.Kind == faults.Override || f.Kind == faults.ForceStart { // nobody else may be left
		machines, refused = []string{f.Member.Name}, "[14]" // the exit code for want of a majority too
	}
	give := func(command string) string {
		return "holdfast " + command + " --no-wait 2>&1 || [[ $? = " + refused + " ]]"
	}
	commands := give(command)
	if f.Move == faults.MoveShutdown {
		commands = give("set "+f.VM+" shutdown-timeout=1s") + "\n" + commands // the lab's guest does not power itself off
		if f.Kind == faults.Maintain {                                        // this overrides the live migration that maintenance begins
			other := map[string]string{p.Home: p.Second, p.Second: p.Home}[f.Member.Name]
			commands += "\n" + give("migrate "+f.VM+" --shutdown --to "+other)
		}
	}
	for _, machine := range machines {
		told := ""
		told, err = p.Shell(ctx, machine, commands)
		if err == nil {
			p.Say("holdfast %s: %s", command, lastLines(told, 2))
			return nil
		}
	}
	return err
}

// Takeover tells what the daemon told: that a member is silent, that the pool has decided, and that the guest goes on.
func (h *holdfast) Takeover(ctx context.Context, p *Pool, host string) (Takeover, error) {
	events, err := h.Events(ctx, p, host)
	return takeoverOf(events, p.Guest.Name), err
}

// takeoverOf returns the first takeover among events. Later ones are of what the pool did when the host was back.
func takeoverOf(events []*v1.Event, vm string) (t Takeover) {
	for _, e := range events {
		switch at := e.Time.AsTime(); {
		case e.Kind == "suspected" && t.Decided.IsZero():
			t.Noticed = at
		case e.Kind == "decided" && e.Vm == vm && t.Decided.IsZero():
			t.Decided = at
		case e.Kind == "promoted" && e.Vm == vm && t.Runs.IsZero():
			t.Runs = at
		}
	}
	return t
}
