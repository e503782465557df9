package operate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/terminal"
	v1 "holdfast/xen/api/holdfast/v1"
)

// ordering is what all commands have that give an order.
type ordering struct {
	asking
	noWait, dryRun, whenReady bool
	within                    time.Duration
	vm                        string // that is to run when the order is carried out; empty: none in particular
	protects                  bool   // the order is protect, whose goal a VM that is off cannot reach
}

func (o *ordering) flags(cmd *cobra.Command) {
	o.asking.flags(cmd)
	cmd.Flags().BoolVar(&o.noWait, "no-wait", false, "return as soon as the operation is accepted")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "check whether the operation is possible, and change nothing")
	cmd.Flags().BoolVar(&o.whenReady, "when-ready", false, "retry while the operation is refused for a temporary reason")
	cmd.Flags().DurationVar(&o.within, "within", 0, "how long to wait, such as 10m (default: no limit); with --no-wait, how long the operation may stay pending")
}

// patience is how long a member waits for what an order needs unless it is told otherwise, and a little more.
const patience = 12 * time.Second

// goal tells from a status whether what an order began is complete, and what to say: of the progress, or at the end.
type goal func(s *v1.StatusResponse) (done bool, text string)

// order gives an order, waits for its answer and for the goal behind it, and prints both.
func (o *ordering) order(ctx context.Context, r *v1.DoRequest, until goal) error {
	ctx, cancel := o.limited(ctx)
	defer cancel()
	o.vm = cmp.Or(o.vm, r.GetStart().GetVm(), r.GetProtect().GetVm(), r.GetProtectGuest().GetVm(), r.GetGrow().GetVm(), r.GetKeepCopy().GetVm())
	o.protects = r.GetProtect() != nil || r.GetProtectShared() != nil || r.GetProtectGuest() != nil
	answer, err := o.give(ctx, r)
	if err != nil {
		return err
	}
	return o.finish(ctx, answer, until)
}

// limited returns a context that ends when the operator wants to wait no longer.
func (o *ordering) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.within <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, o.within, errLate)
}

// finish waits for the goal of an order that was answered, and prints what came of it.
func (o *ordering) finish(ctx context.Context, answer *v1.DoResponse, until goal) (err error) {
	if answer.State == v1.DoResponse_DONE && until != nil && !o.noWait && !o.dryRun {
		if answer.Text, err = o.reach(ctx, until); err != nil {
			if answer.Warning != "" { // the operation goes on
				fmt.Fprintln(o.Err, answer.Warning)
			}
			return err
		}
		if answer.Warning != "" {
			answer.Text += " " + answer.Warning
		}
	}
	if o.json {
		if err := o.printJSON(answer); err != nil {
			return err
		}
	}
	return o.end(answer)
}

// soon are the reasons that go away by themselves.
var soon = map[string]bool{
	"NO_MAJORITY": true, "NO_ANSWER": true, "NOT_HERE": true, "OTHER_HOME_NOT_READY": true, "NOT_PROTECTED": true, "BUSY": true, "RUNNING": true, "CHANGED": true,
	"NOT_OFF":          true,                      // it is just being switched off
	"UNMANAGED_DOMAIN": true,                      // it may be shutting down
	"POLICY":           true, "UNAVAILABLE": true, // hosts come and go
}

// askAgain is how long --when-ready waits between two orders.
const askAgain = 2 * time.Second

// give sends the order until there is an answer that counts.
func (o *ordering) give(ctx context.Context, r *v1.DoRequest) (*v1.DoResponse, error) {
	r.DryRun, r.NoWait = o.dryRun, o.noWait
	switch {
	case o.within <= 0:
	case o.noWait: // the order waits in the giver's place
		r.WithinSeconds = uint32(max(1, min(o.within, time.Hour)/time.Second))
	case o.within < patience:
		r.WithinSeconds = uint32(max(1, o.within/time.Second-1)) // so that the answer comes in time
	}
	client, said := o.client(), ""
	r.OrderId = rand.Text()
	for {
		answer, err := client.Do(ctx, connect.NewRequest(r))
		if err != nil {
			code, stands := exitUnknown, "the operation continues if it was accepted; see \"holdfast events\""
			if r.DryRun || absent(err) {
				code = exitNoAnswer // nobody took it
			}
			if r.DryRun {
				stands = "nothing was changed"
			}
			return nil, o.interrupted(ctx, err, code, stands)
		}
		a := answer.Msg
		switch {
		case a.State == v1.DoResponse_ACCEPTED && !o.noWait && (a.Code == "" || o.whenReady):
			hasProgress := r.GetStart() != nil || r.GetReboot() != nil || r.GetMigrate() != nil || r.GetFailBack() != nil
			if hasProgress && a.Text != said {
				said = a.Text
				fmt.Fprintln(o.Err, said)
			}
			continue // ask what became of it
		case a.State != v1.DoResponse_REFUSED || !o.whenReady || !soon[a.Code], a.Code == "CHANGED" && r.Expect != "":
			return a, nil // what changed since somebody looked at it, he has to look at again
		}
		if a.Text != said {
			said = a.Text
			fmt.Fprintf(o.Err, "Not yet: %s\n", said)
		}
		select {
		case <-time.After(askAgain):
		case <-ctx.Done():
			return nil, o.interrupted(ctx, ctx.Err(), exitNoAnswer, "the operation was not carried out")
		}
		r.OrderId = rand.Text()
	}
}

// end prints an answer for people and returns the exit code that tells it.
func (o *ordering) end(a *v1.DoResponse) error {
	code, text := 0, a.Text
	switch a.State {
	case v1.DoResponse_REFUSED:
		code, text = exitRefused, "Refused, nothing was changed: "+a.Text
		if a.Code == "NO_MAJORITY" {
			code = exitNoAnswer
		}
	case v1.DoResponse_NOT_KNOWN:
		code = exitUnknown
	case v1.DoResponse_ACCEPTED:
		if !o.noWait {
			code = exitUnfinished
		}
	}
	if o.json {
		return exit(code)
	}
	to := o.Out
	if code != 0 {
		to = o.Err
	}
	fmt.Fprintln(to, text)
	if !strings.Contains(text, a.Impact) {
		fmt.Fprintf(to, "Impact: %s\n", a.Impact)
	}
	if code != 0 && a.Next != "" {
		fmt.Fprintf(to, "Next:  %s\n", a.Next)
	}
	return exit(code)
}

func exit(code int) error {
	if code == 0 {
		return nil
	}
	return &Exit{Code: code}
}

var errLate = fmt.Errorf("the time is over")

// interrupted tells an end before the answer from a member that does not give one. code is for the latter, and stands says what became of the order.
func (o *ordering) interrupted(ctx context.Context, err error, code int, stands string) error {
	// The member gets the deadline rounded down to milliseconds, so a call can fail because of it just before ctx ends.
	if deadline, has := ctx.Deadline(); has && time.Until(deadline) <= time.Millisecond {
		<-ctx.Done()
	}
	switch {
	case context.Cause(ctx) == errLate:
		return &Exit{exitUnfinished, "not finished within " + o.within.String() + "; " + stands}
	case ctx.Err() != nil:
		return &Exit{exitInterrupted, "interrupted; " + stands}
	}
	failure := o.failed(ctx, err)
	var exit *Exit
	if errors.As(failure, &exit) && exit.Code == exitNoAnswer && code != exitNoAnswer {
		return &Exit{code, exit.Text + "; " + stands}
	}
	return failure
}

// reach waits for the goal of an order that was carried out, and shows the progress. It ends when the pool has given up the VM that the order is about.
func (o *ordering) reach(ctx context.Context, until goal) (string, error) {
	client, request, said, told := o.client(), &v1.WaitRequest{WithinSeconds: 1}, "", map[string]bool{}
	endLine := func() { // an error must not continue the line of the progress
		if o.Watched && said != "" {
			fmt.Fprintln(o.Err)
		}
	}
	for {
		r, err := client.Wait(ctx, connect.NewRequest(request))
		if err != nil {
			endLine()
			return "", o.interrupted(ctx, err, exitUnfinished, "the operation continues in the background; see \"holdfast status\"")
		}
		request.After = r.Msg.Status.Cursor
		done, text := until(r.Msg.Status)
		if done {
			if o.Watched && said != "" {
				terminal.ReplaceLine(o.Err, "")
			}
			return text, nil
		}
		if v := find(r.Msg.Status, o.vm); v.State == v1.VM_OUT_OF_SERVICE || v.State == v1.VM_OFF && o.protects {
			endLine()
			return "", &Exit{exitUnfinished, v.Name + ": " + v.Note}
		}
		switch {
		case text == said:
		case o.Watched:
			terminal.ReplaceLine(o.Err, text)
		default:
			fmt.Fprintln(o.Err, text)
		}
		said = text
		o.needs(r.Msg.Status, told)
	}
}

// needs tells, once each, what a person has to do before the VM gets there: nobody should wait for what does not happen by itself.
func (o *ordering) needs(s *v1.StatusResponse, told map[string]bool) {
	for _, todo := range s.ToDo {
		if told[todo] || !slices.Contains(strings.Fields(todo), o.vm) {
			continue
		}
		told[todo] = true
		if o.Watched {
			fmt.Fprintln(o.Err)
		}
		fmt.Fprintf(o.Err, "  to do: %s\n", todo)
	}
}

// meanings say what a level is good for.
var meanings = map[string]string{
	"restart": "if a host fails, it boots on the other one",
	"ha":      "if a host fails, it boots on the other one with every acknowledged write",
	"ft":      "if a host fails, it keeps running without a reboot",
}

func find(s *v1.StatusResponse, vm string) *v1.VM {
	for _, v := range s.Vms {
		if v.Name == vm {
			return v
		}
	}
	return &v1.VM{Name: vm, Note: "is not in the pool yet"}
}

// step is by how many percent progress is told: a log needs fewer lines than a person who watches.
func (o *ordering) step() uint32 {
	if o.Watched {
		return 1
	}
	return 10
}

// redundant is the goal that a VM has its second copy at a level. Its progress is told in steps of some percent.
func redundant(vm, level string, step uint32) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		v := find(s, vm)
		if v.State == v1.VM_REDUNDANT && v.Level == level {
			return true, sentence(v)
		}
		progress := fmt.Sprintf("%s: %s. %s", vm, strings.ToUpper(stateOf(v)), v.Note)
		if v.CopiedPercent != nil {
			progress += fmt.Sprintf("  %d %%", v.GetCopiedPercent()/step*step)
		}
		return false, progress
	}
}

// running is the goal that a VM runs.
func running(vm string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		v := find(s, vm)
		switch v.State {
		case v1.VM_REDUNDANT, v1.VM_UPGRADING, v1.VM_ONE_COPY, v1.VM_UNPROTECTED:
			return true, fmt.Sprintf("%s runs on %s.", vm, v.RunsOn)
		}
		return false, fmt.Sprintf("%s is being started", vm)
	}
}

// gone is the goal that a member does not belong to the pool any more.
func gone(name string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		for _, todo := range s.ToDo {
			if strings.HasPrefix(todo, name+" cannot leave") {
				return false, todo
			}
		}
		for _, m := range s.Members {
			if m.Name == name {
				return false, name + " is still handing its copies of VMs over to other hosts"
			}
		}
		return true, name + " has left the pool."
	}
}
