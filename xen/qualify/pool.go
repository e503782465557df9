package qualify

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

	v1 "holdfast/xen/api/holdfast/v1"
)

// pollInterval is how often something is tried that a step waits for.
const pollInterval = time.Second

// backoff returns the pause after an attempt that began at a time. A status is work for every member, and asking an overloaded host
// without pause starves its toolstack and its guests.
func backoff(began time.Time) time.Duration {
	return min(max(pollInterval, 8*time.Since(began)), 10*pollInterval)
}

// sleep reports whether the time has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// retry calls try until it succeeds. After the limit it returns the last error.
func retry(ctx context.Context, limit time.Duration, try func(context.Context) error) error {
	return retryAfter(ctx, limit, func(time.Time) time.Duration { return pollInterval }, try)
}

// retryAfter is retry with a pause that depends on when the attempt began.
func retryAfter(ctx context.Context, limit time.Duration, pause func(time.Time) time.Duration, try func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for last := error(nil); ; {
		began := time.Now()
		err := try(limited)
		if err == nil {
			return nil
		}
		if last == nil || limited.Err() == nil {
			last = plain(err)
		}
		if !sleep(limited, pause(began)) {
			return fmt.Errorf("after %v: %w", limit, last)
		}
	}
}

// plain returns an error of the API without its code.
func plain(err error) error {
	switch answer, is := errors.AsType[*connect.Error](err); {
	case !is:
		return err
	case answer.Code() == connect.CodeUnimplemented:
		return errors.New("the daemon is older than this program and does not support this command; upgrade it")
	case connect.IsWireError(err):
		return errors.New(answer.Message())
	default:
		return fmt.Errorf("the daemon of this host does not answer: %w", answer.Unwrap())
	}
}

func (c *Config) status(ctx context.Context) (*v1.StatusResponse, error) {
	answer, err := c.Pool.Status(ctx, connect.NewRequest(&v1.StatusRequest{}))
	if err != nil {
		return nil, plain(err)
	}
	return answer.Msg, nil
}

// member and vmOf return nil for a name that the status does not have.
func member(s *v1.StatusResponse, name string) *v1.Member {
	for _, m := range s.GetMembers() {
		if m.Name == name {
			return m
		}
	}
	return nil
}

func vmOf(s *v1.StatusResponse, name string) *v1.VM {
	for _, v := range s.GetVms() {
		if v.Name == name {
			return v
		}
	}
	return nil
}

// refusal is an answer that says that an operation was not carried out, or may not have been.
type refusal struct{ *v1.DoResponse }

func (r refusal) Error() string { return r.Text }

// isRefused reports whether an operation has certainly had no effect.
func isRefused(err error) bool {
	answer, is := errors.AsType[refusal](err)
	return is && answer.State == v1.DoResponse_REFUSED
}

// passing are the reasons that go away by themselves.
var passing = []string{"NO_MAJORITY", "NO_ANSWER", "NOT_HERE", "OTHER_HOME_NOT_READY", "NOT_PROTECTED", "BUSY", "CHANGED"}

// do runs an operation to its end, and returns its text. A refusal is an error.
func (c *Config) do(ctx context.Context, r *v1.DoRequest) (string, error) {
	for r.OrderId, r.WithinSeconds = rand.Text(), uint32(readyLimit/time.Second); ; {
		answer, err := c.Pool.Do(ctx, connect.NewRequest(r))
		switch {
		case err != nil:
			return "", plain(err)
		case answer.Msg.State == v1.DoResponse_DONE, answer.Msg.State == v1.DoResponse_POSSIBLE:
			return answer.Msg.Text, nil
		case answer.Msg.State != v1.DoResponse_ACCEPTED:
			return "", refusal{answer.Msg}
		}
	}
}

// refusals is how often an operation may be refused for another reason. One may be out of date, just after a guest has booted or moved.
const refusals = 10

// insist repeats an operation until it is carried out. That must be harmless.
func (c *Config) insist(ctx context.Context, r *v1.DoRequest) (final error) {
	refused := 0
	err := retry(ctx, readyLimit, func(ctx context.Context) error {
		_, err := c.do(ctx, r)
		if answer, is := errors.AsType[refusal](err); is && answer.State == v1.DoResponse_REFUSED && !slices.Contains(passing, answer.Code) {
			if refused++; refused == refusals {
				final, err = err, nil
			}
		}
		return err
	})
	return cmp.Or(final, err)
}

func (c *Config) drill() *v1.DoRequest {
	return &v1.DoRequest{Order: &v1.DoRequest_Drill{Drill: &v1.AboutMember{Member: c.Partner}}}
}

// PreviewReset says what each VM would notice of a reset of the partner. It fails unless they would all survive it.
func (c *Config) PreviewReset(ctx context.Context) (string, error) {
	if !slices.Contains([]string{"", "auto", "always"}, c.repair) {
		return "", fmt.Errorf("%s has the policy repair=%s, so its resets could take it out of service. "+
			`Run "holdfast set %[1]s repair=auto" first, and "holdfast clear" before you restore the policy`, c.Partner, c.repair)
	}
	r := c.drill()
	r.DryRun = true
	text, err := c.do(ctx, r)
	if c.PowerCycle != nil { // the pool does not know that this failure is planned
		text = strings.Replace(text, ", and say that this is a drill", "", 1)
	}
	return text, err
}

// reset ends a boot of the partner. It returns at about the time of that.
func (c *Config) reset(ctx context.Context, boot string) error {
	if c.PowerCycle == nil {
		r := c.drill()
		r.Confirm, r.Expect = c.Partner, boot
		_, err := c.do(ctx, r)
		return err
	}
	if _, err := c.PreviewReset(ctx); err != nil {
		return err
	}
	return c.PowerCycle(ctx)
}

// refusalLimit is how long a reset may be refused. The pool does that whenever a busy member is late with one answer.
const refusalLimit = time.Minute

// untilAllowed repeats a request only while it is refused.
func untilAllowed(ctx context.Context, request func() error) error {
	for end := time.Now().Add(refusalLimit); ; {
		if err := request(); !isRefused(err) || time.Now().After(end) || !sleep(ctx, pollInterval) {
			return err
		}
	}
}

// withoutNames keeps the refusal of a reset out of the report, because it may name other VMs.
func (c *Config) withoutNames(err error) error {
	if _, refused := errors.AsType[refusal](err); !refused {
		return err
	}
	c.Say(err.Error())
	return fmt.Errorf("the pool has refused to reset %s", c.Partner)
}

// redundant returns an error unless a guest has all that its level gives.
func redundant(vm *v1.VM, level string) error {
	switch {
	case vm == nil:
		return errors.New("the probe guest is no longer in the pool")
	case vm.Level == level && (vm.State == v1.VM_REDUNDANT || vm.State == v1.VM_UNPROTECTED):
		return nil
	}
	return fmt.Errorf("%s is at level %s, with the state %q. %s", vm.Name, vm.Level, strings.ReplaceAll(vm.State.String(), "_", " "), vm.Note)
}

// await waits until the guest is redundant and, unless also is nil, passes that check.
func (s *session) await(ctx context.Context, level string, limit time.Duration, also func(*v1.VM) error) (vm *v1.VM, err error) {
	err = retryAfter(ctx, limit, backoff, func(ctx context.Context) error {
		status, err := s.status(ctx)
		if err != nil {
			return err
		}
		vm = vmOf(status, s.guest.name)
		if err := redundant(vm, level); err != nil || also == nil {
			return err
		}
		return also(vm)
	})
	return vm, err
}

// methodLimit is how long a host may take to find out whether it can checkpoint a guest transparently.
const methodLimit = time.Minute

// prepare gives the guest the level and the method of a step, and puts it on the partner if the step needs that.
func (s *session) prepare(ctx context.Context, step Step) error {
	g, name, level := s.guest, s.guest.name, step.level()
	if step.Method != "" && step.Method != g.method {
		g.method = step.Method
		if err := s.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: name, CheckpointMethod: &step.Method}}}); err != nil {
			return err
		}
	}
	if level != g.level {
		s.Say("protecting the guest at level " + level)
		g.level = level
		if err := s.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: name, Level: level}}}); err != nil {
			return err
		}
	}
	vm, err := s.await(ctx, level, readyLimit, nil)
	if err == nil && vm.RunsOn != s.Partner && (step.Measure || step.Resets()) {
		s.Say("moving the guest to " + s.Partner)
		if err = s.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: name, To: s.Partner}}}); err == nil {
			_, err = s.await(ctx, level, readyLimit, nil)
		}
	}
	if err == nil && step.Method != "" {
		err = s.awaitMethod(ctx, step.Method)
	}
	if err == nil && step.Measure {
		err = s.measure(ctx, level, step.Method)
	}
	return err
}

func (s *session) awaitMethod(ctx context.Context, method string) error {
	vm, err := s.await(ctx, "ft", methodLimit, func(vm *v1.VM) error {
		if vm.GetCheckpoints().GetMethod() != method {
			return fmt.Errorf("the checkpoints of %s are not %s", vm.Name, method)
		}
		return nil
	})
	if c := vm.GetCheckpoints(); err != nil && method == transparent && c.GetMethod() == cooperative {
		return skipError("the guest's checkpoints are cooperative, because " + c.Reason)
	}
	return err
}
