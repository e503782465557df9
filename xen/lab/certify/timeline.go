package certify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/script"
)

// event is something that is to happen.
type event struct {
	at time.Duration // of the script's clock
	do func(context.Context)
}

// later puts an event into the agenda, behind those of the same instant.
func (r *run) later(at time.Duration, do func(context.Context)) {
	i, _ := slices.BinarySearchFunc(r.due, at, func(e event, at time.Duration) int {
		if e.at <= at {
			return -1
		}
		return 1
	})
	r.due = slices.Insert(r.due, i, event{at, do})
}

// askRedundant has the driver asked whether the VM is redundant at each instant at which the script expects it.
func (r *run) askRedundant() {
	r.redundantBy = map[*script.Expect]string{}
	for i := range r.script.Expects {
		x := &r.script.Expects[i]
		if x.Kind != script.ExpectRedundant {
			continue
		}
		r.later(x.To, func(ctx context.Context) {
			r.wait.Go(func() { // the script does not wait for hosts that do not answer
				state, err := r.driver.Protected(ctx, r.pool)
				if err != nil {
					state.Missing = err.Error()
				}
				r.mu.Lock()
				defer r.mu.Unlock()
				r.redundantBy[x] = state.Missing
			})
		})
	}
}

// play lets happen what the script says, from an instant on until the end of the part with faults. It fails only if ctx ends.
func (r *run) play(ctx context.Context, begin time.Duration) error {
	r.played = begin + r.script.Run
	clear(r.fired)
	r.askRedundant()
	awaiting, end := context.WithCancel(r.background)
	defer end()
	for i := range r.script.Actions {
		a := &r.script.Actions[i]
		do := func(ctx context.Context) { r.act(ctx, a.Fault, a.As) }
		if a.Trigger.Kind == script.TriggerWhen {
			do = func(context.Context) { r.wait.Go(func() { r.await(awaiting, i) }) }
		}
		r.later(begin+a.Trigger.At, do)
	}
	for {
		end := len(r.due) == 0 || r.due[0].at > r.played
		at := r.played
		if !end {
			at = r.due[0].at
		}
		came, err := r.sleepUntil(ctx, at)
		switch {
		case err != nil:
			return err
		case came != nil:
			r.arrived(ctx, *came)
		case end:
			r.missed()
			return nil
		default:
			next := r.due[0]
			r.due = r.due[1:]
			next.do(ctx)
		}
	}
}

// sleepUntil waits for an instant of the script's clock, or until a VM comes to a stage that an action waits for.
func (r *run) sleepUntil(ctx context.Context, at time.Duration) (*arrival, error) {
	timer := time.NewTimer(time.Until(r.zero.Add(r.pool.Real(at))))
	defer timer.Stop()
	select {
	case a := <-r.arrivals:
		return &a, nil
	case <-timer.C:
		return nil, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// act does an action of the script.
func (r *run) act(ctx context.Context, f faults.Fault, as string) {
	hosts, err := r.members(f.Member)
	if err != nil {
		r.fail("expect", "%s: %v", f, err)
		return
	}
	if as != "" {
		r.hit[as] = r.name(hosts[0])
	}
	r.mu.Lock()
	if !f.Kind.Repairs() {
		if len(r.struck) == 0 {
			r.lostPower = isPowerLoss(&f)
			r.pauses.stop()
		}
		r.struck = append(r.struck, time.Since(r.zero))
	}
	mark := reports.Mark{At: reports.Time(r.now()), Text: f.String(), Order: !f.Kind.Breaks()}
	if f.For > 0 {
		mark.Until = mark.At + reports.Time(f.For)
	}
	r.marks = append(r.marks, mark)
	r.mu.Unlock()
	r.opt.Say("%s: %s", reports.FormatNS(int64(r.now())), f)
	if !f.Kind.Repairs() {
		r.step(StepFault)
	}
	if err := r.perform(ctx, f, hosts); err != nil && ctx.Err() == nil {
		// The script was not done as it says, so its result says nothing about the driver.
		r.fail("crash", "%s: %v", f, err)
	}
}

// members returns the lab's hosts that a role means now.
func (r *run) members(role faults.Role) ([]string, error) {
	var host string
	switch role.Kind {
	case faults.RoleNone:
		return nil, nil
	case faults.RoleAll:
		var all []string
		for _, h := range r.script.Hosts {
			all = append(all, r.labOf[h.Name])
		}
		return all, nil
	case faults.RoleWitness:
		host = r.pool.Witness
	case faults.RolePrimary:
		host = r.observer.primary()
	case faults.RoleSecondary:
		host = r.pool.Other(r.observer.primary())
	case faults.RoleName:
		name, bound := r.hit[role.Name]
		if !bound {
			name = role.Name
		}
		host = r.labOf[name]
	}
	if host == "" {
		return nil, fmt.Errorf("nobody is %s when an action needs it", role)
	}
	if role.Other {
		host = r.pool.Other(host)
	}
	return []string{host}, nil
}
