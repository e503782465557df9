package runner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/api/goal"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/activity"
)

const (
	// followInterval is the longest time between two looks at the pool, and followPause the shortest.
	followInterval = time.Second
	followPause    = 10 * time.Millisecond
	// catchUpTimeout is how long one look waits for the pool's log.
	catchUpTimeout = 2 * time.Second
)

// effect is what an operation waits for after its answer.
type effect struct {
	goal    func(*v1.StatusResponse) *v1.Operation
	command model.Command
	warning string // of the answer
	applied bool   // this member's log has the decision, so a status can be judged

	takenAlong []model.VMID // as in plan
}

// appliedWithAnswer reports whether this member proposes a command itself. Another host may answer before the log here has its decision.
func appliedWithAnswer(r *v1.DoRequest) bool {
	switch r.Order.(type) {
	case *v1.DoRequest_Start, *v1.DoRequest_Stop, *v1.DoRequest_CreateVm, *v1.DoRequest_ImportVm, *v1.DoRequest_Grow, *v1.DoRequest_Configure,
		*v1.DoRequest_AddRecovery, *v1.DoRequest_Maintain, *v1.DoRequest_Leave, *v1.DoRequest_PowerDown, *v1.DoRequest_RestartDaemon,
		*v1.DoRequest_CloneVm, *v1.DoRequest_Update, *v1.DoRequest_RebootMember, *v1.DoRequest_AddLink:
		return true
	}
	return false
}

// follower keeps the records of running operations up to date, and ends them when they have had their effect. One goroutine and one
// status serve all of them, and nothing runs while there is none. The loop owns its state.
type follower struct {
	*Core
	operations []*Operation
	active     bool          // the goroutine runs
	woken      chan struct{} // has room for one
}

func (f *follower) add(op *Operation) {
	f.operations = append(f.operations, op)
	if !f.active {
		f.active = true
		go f.run()
	}
}

func (f *follower) wake() {
	select {
	case f.woken <- struct{}{}:
	default:
	}
}

func (f *follower) run() {
	ctx := f.node.Context()
	var event <-chan struct{}
	for {
		select {
		case <-f.woken:
		case <-event:
		case <-time.After(followInterval):
		case <-ctx.Done():
			return
		}
		if busy, _ := InLoop(f.node, f.prune); !busy { // or the daemon ends
			return
		}
		_, _, _, event = f.cfg.Events.After(f.cfg.Events.Cursor())
		if f.look(ctx) != nil {
			return
		}
		f.node.Sleep(followPause)
	}
}

// prune drops the operations that need no more following, and reports whether any is left.
func (f *follower) prune() bool {
	f.operations = slices.DeleteFunc(f.operations, func(op *Operation) bool {
		return op.record.Ended() || op.Answer != nil && op.effect == nil
	})
	f.active = len(f.operations) > 0
	return f.active
}

// look updates all records. An effect is judged only by reports that were asked for after its decision. The error is node.ErrStopping.
func (f *follower) look(ctx context.Context) error {
	var answered []*effect
	var evacuations []*shutdownWait
	var quorum bool
	var evacuated model.NodeSet
	if err := f.node.Do(func() {
		quorum = f.node.Decides()
		for _, op := range f.operations {
			if op.effect != nil {
				answered = append(answered, op.effect)
			}
			if !op.shutdowns.hosts.Empty() {
				evacuations = append(evacuations, &op.shutdowns)
			}
			if op.effect != nil && op.effect.command.Kind == model.CommandMaintain {
				evacuated = evacuated.With(op.effect.command.Node)
			}
		}
	}); err != nil {
		return err
	}
	if quorum {
		f.catchUp(ctx, answered)
	}
	for host := range evacuated.All() { // it may have begun work just before it learned of its maintenance
		f.cfg.Activity.Refresh(ctx, activity.Request{Command: "maintain", Host: host})
	}
	status, err := f.cfg.Status.Status(ctx)
	if err != nil {
		return err
	}
	for _, w := range evacuations { // at each look, because the host may be gone when the operation ends
		f.noteForcedOff(ctx, w, w.hosts)
	}
	return f.node.Do(func() {
		for _, op := range f.operations {
			switch {
			case op.Answer == nil:
				op.record.Report(f.withShutdowns(f.progressBeforeAnswer(status, op.plan), &op.shutdowns, status))
			case slices.Contains(answered, op.effect):
				op.record.Report(f.withShutdowns(f.judge(status, op.effect), &op.shutdowns, status))
			}
		}
	})
}

// catchUp tries to make sure that this member's log has the decisions behind some effects.
func (f *follower) catchUp(ctx context.Context, effects []*effect) {
	if !slices.ContainsFunc(effects, func(e *effect) bool { return !e.applied }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if f.node.CatchUp(ctx) != nil {
		return
	}
	for _, e := range effects {
		e.applied = true
	}
}

func (f *follower) judge(status *v1.StatusResponse, e *effect) *v1.Operation {
	members := f.node.Members()
	if e.command.Kind == model.CommandLeave && (members.All() & members.Leaving).Has(e.command.Node) {
		// A goal knows a member by its name, which invite --replace changes, perhaps even since this status was made.
		name := f.node.MemberName(e.command.Node)
		e.goal = goal.Of(&v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: name}}}, nil)
		if !slices.ContainsFunc(status.Members, func(m *v1.Member) bool { return m.Name == name }) {
			return &v1.Operation{State: v1.Operation_RUNNING, Text: name + " is leaving the pool."}
		}
	}
	progress := f.awaitingQuorum()
	if e.applied {
		progress = e.goal(status)
	}
	if progress.State == v1.Operation_SUCCEEDED {
		progress = cmp.Or(f.awaitingSuccessors(e.takenAlong), progress)
	}
	// A status shows a host that is silent or in maintenance as just that, whether or not it is leaving.
	staying := members.All() &^ members.Leaving
	switch {
	case progress.State != v1.Operation_RUNNING:
		progress.Warning = e.warning
	case e.command.Kind == model.CommandLeave && staying.Has(e.command.Node):
		return &v1.Operation{State: v1.Operation_CANCELLED, Code: "SUPERSEDED", Text: f.node.MemberName(e.command.Node) + " stays in the pool."}
	case !slices.ContainsFunc(status.Members, func(m *v1.Member) bool { return m.Name == status.By }):
		text := status.By + " has left the pool, so it cannot tell the outcome."
		return &v1.Operation{State: v1.Operation_NOT_KNOWN, Code: CodeName(model.CodeNoMember), Text: text}
	}
	return progress
}

func (f *follower) awaitingQuorum() *v1.Operation {
	return &v1.Operation{State: v1.Operation_RUNNING, Code: CodeName(model.CodeNoQuorum), Text: f.node.SelfName() + " is waiting for quorum."}
}

// progressBeforeAnswer says how far an operation is whose plan has steps left.
func (f *follower) progressBeforeAnswer(status *v1.StatusResponse, p *Plan) *v1.Operation {
	if !status.Majority {
		return f.awaitingQuorum()
	}
	c := f.node.Pool().VM(p.EngineCommand.VM)
	progress := &v1.Operation{State: v1.Operation_RUNNING, Text: cmp.Or(p.Progress, f.cfg.Status.DescribeCheck(&c), "In progress.")}
	progress.Percent = p.Percent.Load()
	for _, v := range status.Vms {
		switch {
		case v.Name != p.VM:
		case v.RestoredPercent != nil:
			progress.Text, progress.Percent = "The disks of "+v.Name+" are being restored.", v.RestoredPercent
		case v.Migration.GetActive():
			progress.Text, progress.Percent = v.Name+" "+api.DescribeMigration(v.Migration)+".", v.Migration.CopiedPercent
		}
	}
	return progress
}
