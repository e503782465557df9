package qualify

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	v1 "holdfast/xen/api/holdfast/v1"
)

// pollInterval is how often something is tried that a step waits for.
const pollInterval = time.Second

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
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for last := error(nil); ; {
		err := try(limited)
		if err == nil {
			return nil
		}
		if last == nil || limited.Err() == nil {
			last = plain(err)
		}
		if !sleep(limited, pollInterval) {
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
			return "", errors.New(answer.Msg.Text)
		}
	}
}

// insist repeats an operation until it is carried out. That must be harmless.
func (c *Config) insist(ctx context.Context, r *v1.DoRequest) error {
	return retry(ctx, readyLimit, func(ctx context.Context) error {
		_, err := c.do(ctx, r)
		return err
	})
}

func (c *Config) drill() *v1.DoRequest {
	return &v1.DoRequest{Order: &v1.DoRequest_Drill{Drill: &v1.AboutMember{Member: c.Partner}}}
}

// PreviewReset says what each VM would notice of a reset of the partner. It fails unless they would all survive it.
func (c *Config) PreviewReset(ctx context.Context) (string, error) {
	r := c.drill()
	r.DryRun = true
	return c.do(ctx, r)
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

// redundant returns an error unless a guest has all that its level gives.
func redundant(vm *v1.VM, level string) error {
	switch {
	case vm == nil:
		return errors.New("the probe guest is no longer in the pool")
	case vm.Level == level && (vm.State == v1.VM_REDUNDANT || vm.State == v1.VM_UNPROTECTED):
		return nil
	}
	return fmt.Errorf("%s is %v at level %s. %s", vm.Name, vm.State, vm.Level, vm.Note)
}

// await waits until the guest is redundant and, unless also is nil, passes that check.
func (s *session) await(ctx context.Context, level string, limit time.Duration, also func(*v1.VM) error) (vm *v1.VM, err error) {
	err = retry(ctx, limit, func(ctx context.Context) error {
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
	name, level := s.guest.name, step.level()
	s.Say("protecting the guest at level " + level)
	if step.Method != "" {
		if err := s.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: name, CheckpointMethod: &step.Method}}}); err != nil {
			return err
		}
	}
	if err := s.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: name, Level: level}}}); err != nil {
		return err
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
