package operate

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// complete waits for the effect of a command that was answered, and prints the outcome.
func (o *submission) complete(ctx context.Context, r *v1.DoRequest, answer *v1.DoResponse) error {
	if answer.State != v1.DoResponse_DONE || o.noWait || o.dryRun {
		return o.finish(answer)
	}
	op, err := o.follow(ctx, r, answer)
	code, _ := exitCodeOf(r, op)
	if code == exitUnfinished {
		err = &Exit{code, op.Text}
	}
	if err != nil {
		if answer.Warning != "" {
			fmt.Fprintln(o.Err, answer.Warning)
		}
		return err
	}
	if op != nil {
		answer.Text = strings.TrimSpace(op.Text + o.postscript + " " + answer.Warning)
	}
	if err := o.finish(answer); err != nil {
		return err
	}
	return exit(code)
}

// exitCodeOf returns the exit code for the state of a command's operation, and whether the wait is over.
func exitCodeOf(r *v1.DoRequest, op *v1.Operation) (code int, final bool) {
	switch state, off := op.GetState(), op.GetCode() == "OFF"; {
	case op == nil:
		return 0, true
	case op.Code == "UNCONFIRMED":
		// A confirmation may never come. Only maintain waits for it, because its success permits switching a host off.
		return 0, r.GetMaintain() == nil || r.UntilBoot
	case off && (r.GetCreateVm() != nil || r.GetAddRecovery() != nil):
		return 0, true
	case off: // nobody should wait for a VM that is off
		return exitUnfinished, true
	case state == v1.Operation_RUNNING:
		return 0, false
	case state == v1.Operation_SUCCEEDED, r.GetStop() != nil, state == v1.Operation_CANCELLED && r.GetAddRecovery() != nil:
		return 0, true
	case r.GetPowerDown() != nil && !r.GetPowerDown().Cancel:
		return exitRefused, true
	}
	return exitUnfinished, true
}

// follow shows the progress of a command's operation, and each of its to-dos once. It returns nil if there is nothing to wait for.
func (o *submission) follow(ctx context.Context, r *v1.DoRequest, answer *v1.DoResponse) (*v1.Operation, error) {
	progress, told := statusLine{Terminal: o.Terminal}, map[string]bool{"": true}
	ctx, observe, stop := o.watchShutdown(ctx)
	defer stop()
	for op, err := range api.Follow(ctx, o.client(), r, answer) {
		if err != nil {
			return nil, o.stopWaiting(ctx, err, progress)
		}
		if _, final := exitCodeOf(r, op); final {
			progress.clear()
			return op, nil
		}
		observe(op.Code)
		for todo := range strings.SplitSeq(op.Warning, "\n") {
			if !told[todo] {
				told[todo] = true
				progress.say("  to do: " + todo)
			}
		}
		if op.Percent != nil && !o.Watched {
			*op.Percent -= *op.Percent % 10 // a log needs fewer lines than a person who watches
		}
		if op.Code != "" { // until then it only repeats the answer
			progress.show(withPercent(op))
		}
	}
	return nil, nil
}

// reach waits for something in the status that no command of this program has caused, and shows the progress.
func (o *submission) reach(ctx context.Context, until func(*v1.StatusResponse) (done bool, progress string)) error {
	client, request, progress := o.client(), &v1.WaitRequest{WithinSeconds: 1}, statusLine{Terminal: o.Terminal}
	for {
		r, err := client.Wait(ctx, connect.NewRequest(request))
		if err != nil {
			return o.stopWaiting(ctx, err, progress)
		}
		request.After = r.Msg.Status.Cursor
		done, text := until(r.Msg.Status)
		if done {
			progress.clear()
			return nil
		}
		progress.show(text)
	}
}

func (o *submission) stopWaiting(ctx context.Context, err error, progress statusLine) error {
	if o.Watched && progress.shown != "" {
		fmt.Fprintln(o.Err) // an error must not continue the line of the progress
	}
	return o.interrupted(ctx, err, exitUnfinished, "the operation continues in the background; see \"holdfast operations\"")
}
