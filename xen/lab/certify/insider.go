package certify

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
)

// insider is a driver whose own daemon tells what cannot be seen from outside, and takes the commands of operators.
type insider interface {
	Driver
	// Halts fails with the reason why its daemon cannot stand still at a stage. Tells fails with why it never tells
	// of an event, and Takes with why it does not know a command.
	Halts(s script.Stage) error
	Tells(e script.Event) error
	Takes(f *faults.Fault) error
	// At waits until the VM gets to a stage on a machine for the nth time from now on. It has the daemon stand still
	// just there. Then it calls there, and lets the daemon go on when that has returned.
	At(ctx context.Context, p *Pool, machine string, stage script.Stage, nth int, there func()) error
	// Events returns what the daemon of a machine has told, the oldest first.
	Events(ctx context.Context, p *Pool, machine string) ([]*v1.Event, error)
	// Submit gives a command, with the names of the lab's machines, and returns when the pool has decided about it.
	Submit(ctx context.Context, p *Pool, f *faults.Fault) error
}

// monitored is a driver with metrics. They cost hosts much less than its tools do.
type monitored interface {
	// Repairs reports whether the VM is known not to be redundant.
	Repairs(ctx context.Context, p *Pool) bool
	// Stop tells of the checkpoints that a host took; nil: of none.
	Stop(ctx context.Context, p *Pool, host string) *Stop
}

// letRepair leaves hosts alone for a while that are busy with a repair.
func (r *run) letRepair(ctx context.Context) {
	m, is := r.driver.(monitored)
	ctx, cancel := context.WithTimeout(ctx, r.pool.Real(convergeBudget/2))
	defer cancel()
	for is && m.Repairs(ctx, r.pool) {
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// askStop asks the guest's first host for the parts of its checkpoints.
func (r *run) askStop(ctx context.Context) {
	m, is := r.driver.(monitored)
	if !is || !r.reachable(r.pool.Home) {
		return
	}
	if parts := m.Stop(ctx, r.pool, r.pool.Home); parts != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.stopParts = parts
	}
}

// askStopEarly also asks shortly before a script's first action, if that is a power loss: the host cannot tell afterwards.
// The pauses that the lab samples itself are no substitute, because it misses those below its polling interval.
func (r *run) askStopEarly() {
	if r.pauses == nil || len(r.script.Actions) == 0 {
		return
	}
	if a := &r.script.Actions[0]; a.Trigger.Kind != script.TriggerWhen && isPowerLoss(&a.Fault) {
		r.later(a.Trigger.At*4/5, func(context.Context) { r.wait.Go(func() { r.askStop(r.background) }) })
	}
}

// errOutside is why other drivers cannot do it.
var errOutside = errors.New("only Holdfast's own daemon tells that, or takes orders")

// arrival is a VM at the stage that an action waits for. Its daemon stands still until goOn is closed.
type arrival struct {
	index   int // of the action
	proceed chan struct{}
}

// await waits for the stage of an action, on all hosts at a time: where a VM gets to it is the driver's affair. It ends with ctx.
func (r *run) await(ctx context.Context, index int) {
	ctx, found := context.WithCancel(ctx)
	defer found()
	var wait sync.WaitGroup
	for _, machine := range r.pool.Hosts() {
		wait.Go(func() { r.awaitOn(ctx, found, index, machine) })
	}
	wait.Wait()
}

func (r *run) awaitOn(ctx context.Context, found func(), index int, machine string) {
	t := &r.script.Actions[index].Trigger
	for ctx.Err() == nil {
		// That it fails is usual: the host has no power, its daemon just starts, or it dies of what happens at the stage.
		_ = r.driver.(insider).At(ctx, r.pool, machine, t.Stage, t.Nth, func() {
			a := arrival{index, make(chan struct{})}
			select {
			case r.arrivals <- a:
				<-a.proceed
				found()
			case <-ctx.Done():
			}
		})
		select {
		case <-time.After(betweenLooks):
		case <-ctx.Done():
		}
	}
}

// arrived does the action whose stage was reached, while the daemon stands still there, or after the delay that the script says.
func (r *run) arrived(ctx context.Context, a arrival) {
	defer close(a.proceed)
	action := &r.script.Actions[a.index]
	if r.fired[a.index] {
		return // on the other host, at the same moment
	}
	r.fired[a.index] = true
	r.opt.Say("%s: %s is at the stage %s", reports.FormatNS(int64(r.now())), r.script.VMs[0].Name, action.Trigger.Stage)
	act := func(ctx context.Context) { r.act(ctx, action.Fault, action.As) }
	if action.Trigger.Delay > 0 {
		r.later(r.now()+action.Trigger.Delay, act)
		return
	}
	act(ctx)
}

// missed takes down the stages that were never reached: the script has not tested what it says.
func (r *run) missed() {
	for i := range r.script.Actions {
		if a := &r.script.Actions[i]; a.Trigger.Kind == script.TriggerWhen && !r.fired[i] {
			r.fail("expect", "line %d: %s never came to the stage %s", a.Note.Line, a.Trigger.VM, a.Trigger.Stage)
		}
	}
}

// told is what the daemon of one machine has told.
type told struct {
	before uint64 // the last event when the script's clock began
	events []*v1.Event
}

// hear asks all machines that can be asked for what their daemons have told.
func (r *run) hear(ctx context.Context) {
	inside, is := r.driver.(insider)
	if !is {
		return
	}
	var wait sync.WaitGroup
	for _, machine := range r.pool.Machines() {
		if r.reachable(machine) {
			wait.Go(func() { r.hearOne(ctx, inside, machine) })
		}
	}
	wait.Wait()
}

func (r *run) hearOne(ctx context.Context, inside insider, machine string) {
	events, err := inside.Events(ctx, r.pool, machine)
	if err != nil {
		r.note("%s does not tell what happened: %v", r.name(machine), err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.told[machine]
	if r.zero.IsZero() && len(events) > 0 {
		t.before = events[len(events)-1].Number
	}
	t.events = events
	r.told[machine] = t
}

// countEvents counts what was told since the script's clock began about what an expectation is about.
func (r *run) countEvents(x *script.Expect) (n int) {
	member := cmp.Or(r.hit[x.Subject], x.Subject)
	for _, t := range r.told {
		for _, e := range t.events {
			about := e.Vm != "" && x.Subject == r.script.VMs[0].Name || e.Member != "" && member == r.name(e.Member)
			if e.Number > t.before && e.Kind == x.Event.String() && about {
				n++
			}
		}
	}
	return n
}

// promoted returns how often the guest went on from memory, as the daemon tells it. Each member tells each time once, if it was there.
func (r *run) promoted() (n int, told bool) {
	for _, t := range r.told {
		count := 0
		for _, e := range t.events {
			if e.Number > t.before && e.Kind == "promoted" && e.Vm == r.pool.Guest.Name {
				count++
			}
		}
		n, told = max(n, count), true
	}
	return n, told
}

// submit has an operator give a command.
func (r *run) submit(ctx context.Context, f faults.Fault, hosts []string) error {
	if len(hosts) == 1 {
		f.Member = faults.Named(hosts[0])
	}
	if err := r.resolve(&f.Peer); err != nil {
		return err
	}
	f.VM = r.pool.Guest.Name
	if moves := f.Kind == faults.Migrate || f.Kind == faults.Maintain; moves && f.Move == faults.MoveAbsent && r.pool.Level != script.LevelFT &&
		r.script.VMs[0].Moves != faults.MoveLive {
		f.Move = faults.MoveShutdown // the script expects a boot, and the lab's guest could migrate live
	}
	if err := r.driver.(insider).Submit(ctx, r.pool, &f); err != nil {
		return err
	}
	if f.Kind == faults.Maintain && f.For > 0 {
		resume := faults.Fault{Kind: faults.Resume, Member: f.Member}
		r.later(r.now()+f.For, func(ctx context.Context) {
			if err := r.driver.(insider).Submit(ctx, r.pool, &resume); err != nil && ctx.Err() == nil {
				r.fail("crash", "%s: %v", resume, err)
			}
		})
	}
	return nil
}
