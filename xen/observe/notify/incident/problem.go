package incident

import (
	"fmt"
	"slices"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/todo"
	"holdfast/xen/observe/status"
)

// Problem is something that is wrong now.
type Problem struct {
	Kind events.Problem `json:"kind"`
	Name string         `json:"name"` // of what has the problem, as a sentence has it
	VM   string         `json:"vm,omitempty"`
	// Members are those that it is about, or whose loss has caused it.
	Members []string `json:"members,omitempty"`
}

func (p Problem) key() string { return string(p.Kind) + "/" + p.Name }

func (p Problem) critical() bool { return p.Kind.Weight() == events.Critical }

// delaysAllClear reports whether a problem needs nobody, but keeps an incident open: the all-clear promises that the VMs run with two
// copies.
func (p Problem) delaysAllClear() bool {
	return p.Kind == events.ProblemResync || p.Kind == events.ProblemPoweredDown || p.Kind == events.ProblemStartOrder
}

// known reports whether this release can word a problem. A later one may report others.
func (p Problem) known() bool { return p.Kind.Weight() != 0 }

// Assess returns the problems that one member sees.
func Assess(o status.Observation) []Problem {
	problems := append(memberProblems(o), componentProblems(o)...)
	if o.PowerDown != nil {
		problems = append(problems, Problem{Kind: events.ProblemPoweredDown, Name: "the pool"})
	}
	if !o.Majority && len(o.PoweredOff) > 0 { // no VM is on that would need it
		return problems
	}
	if !o.Majority { // what it knows of the VMs may be outdated
		return append(problems, Problem{Kind: events.ProblemNoQuorum, Name: o.By, Members: []string{o.By}})
	}
	for _, v := range o.Vms {
		problems = append(problems, vmProblems(o, v)...)
	}
	// A pool of fewer than three members is never redundant. That is no incident, and would keep every other one open. The loss of
	// a member is reported as such in a moment.
	if !o.Redundant && !o.Failing && len(problems) == 0 && len(o.Members) >= 3 && !slices.ContainsFunc(o.Members, isLeaving) {
		problems = append(problems, Problem{Kind: events.ProblemNotRedundant, Name: "the pool"})
	}
	for _, v := range o.Vms { // these come last, because they do not explain why the pool is not redundant
		if v.SnapshotSchedule.GetOverdue() {
			problems = append(problems, Problem{Kind: events.ProblemSnapshotOverdue, Name: v.Name, VM: v.Name})
		}
		if v.SnapshotSchedule.GetFailure() != "" {
			problems = append(problems, Problem{Kind: events.ProblemSnapshotFailing, Name: v.Name, VM: v.Name})
		}
		if len(v.Backups.GetDamage()) > 0 {
			problems = append(problems, Problem{Kind: events.ProblemBackupDamaged, Name: v.Name, VM: v.Name})
		}
		for _, b := range api.EachDestination(v.Backups) {
			if b.Overdue {
				problems = append(problems, Problem{Kind: events.ProblemBackupOverdue, Name: api.BackupSubject(v, b), VM: v.Name})
			}
			if b.Failure != "" {
				problems = append(problems, Problem{Kind: events.ProblemBackupFailing, Name: api.BackupSubject(v, b), VM: v.Name})
			}
		}
	}
	for _, item := range o.ToDoItems {
		if todo.Is(item, todo.SpaceLow) {
			problems = append(problems, Problem{Kind: events.ProblemSpaceLow, Name: item.Member, Members: []string{item.Member}})
		}
		if todo.Is(item, todo.DiskFailing) && !slices.ContainsFunc(problems, isFailingDiskOf(item.Member)) {
			problems = append(problems, Problem{Kind: events.ProblemDiskFailing, Name: item.Member, Members: []string{item.Member}})
		}
		if todo.Is(item, todo.UpdateStopped) { // without its member, whose planned absence must not mute it
			problems = append(problems, Problem{Kind: events.ProblemUpdateStopped, Name: item.Member})
		}
		if todo.Is(item, todo.RAIDDegraded) {
			problems = append(problems, Problem{Kind: events.ProblemRAIDDegraded, Name: item.Member, Members: []string{item.Member}})
		}
	}
	return problems
}

func isFailingDiskOf(member string) func(Problem) bool {
	return func(p Problem) bool { return p.Kind == events.ProblemDiskFailing && p.Name == member }
}

func isLeaving(m *v1.Member) bool { return m.State == v1.Member_LEAVING }

func memberProblems(o status.Observation) (problems []Problem) {
	for _, m := range o.Members {
		add := func(kind events.Problem, name string) {
			problems = append(problems, Problem{Kind: kind, Name: name, Members: []string{m.Name}})
		}
		switch lost := slices.Contains(o.Unreachable, m.Name); {
		case slices.Contains(o.PoweredOff, m.Name): // ProblemPoweredDown stands for it
		case lost && m.Role == "witness":
			add(events.ProblemWitnessLost, m.Name)
		case lost:
			add(events.ProblemHostLost, m.Name)
		default:
			for _, l := range m.Links {
				if ends := []string{min(o.By, m.Name), max(o.By, m.Name)}; !l.Up {
					problems = append(problems, Problem{Kind: events.ProblemLinkDown, Name: l.Name + " between " + events.List(ends), Members: ends})
				}
			}
		}
		if slices.Contains(o.Maintenance, m.Name) {
			add(events.ProblemMaintenance, m.Name)
		}
		if slices.Contains(o.NoNetwork, m.Name) {
			add(events.ProblemNetworkDown, m.Name)
		}
		for _, component := range m.OutOfService {
			if component == "host" {
				add(events.ProblemOutOfService, "host "+m.Name)
			} else {
				add(events.ProblemOutOfService, fmt.Sprintf("the %s on %s", component, m.Name))
			}
		}
	}
	return problems
}

// componentProblems returns the failed components, except those for which memberProblems has a more specific code.
func componentProblems(o status.Observation) (problems []Problem) {
	for _, c := range o.FailedComponents {
		networkDown := c.Component == string(health.GuestNetwork) && slices.Contains(o.NoNetwork, c.Member)
		if c.Peer == "" && !networkDown {
			problems = append(problems, Problem{Kind: events.ProblemComponentFailed, Name: c.Subject, Members: []string{c.Member}})
		}
	}
	return problems
}

func vmProblems(o status.Observation, v *v1.VM) (problems []Problem) {
	add := func(kind events.Problem, members ...string) {
		problems = append(problems, Problem{Kind: kind, Name: v.Name, VM: v.Name, Members: members})
	}
	switch {
	case v.State == v1.VM_OUT_OF_SERVICE:
		add(events.ProblemDown)
	case v.State == v1.VM_STANDS_STILL:
		add(events.ProblemDown, v.OtherCopy)
	case v.State == v1.VM_NOT_KNOWN && slices.Contains(o.Unreachable, v.RunsOn): // or else a member that hears its host reports on it
		add(events.ProblemDown, v.RunsOn)
	case v.State == v1.VM_STARTING && o.AwaitsTurn[v.Name]: // an earlier VM that does not boot is reported itself
		add(events.ProblemStartOrder)
	case v.State == v1.VM_STARTING:
		add(events.ProblemStarting)
	case v.State == v1.VM_UPGRADING || v.State == v1.VM_ONE_COPY && o.Resyncing[v.Name]:
		add(events.ProblemResync, v.OtherCopy)
	case v.State == v1.VM_ONE_COPY:
		add(events.ProblemOneCopy, v.OtherCopy)
	}
	if disconnected(o, v) {
		add(events.ProblemDisconnected)
	}
	if o.Unbootable[v.Name] {
		add(events.ProblemUnbootable, v.OtherCopy)
	}
	if len(v.DivergedOn) > 0 {
		add(events.ProblemSplitBrain)
	}
	if len(v.UnmanagedOn) > 0 {
		add(events.ProblemUnmanaged)
	}
	if len(v.ChangedOn) > 0 {
		add(events.ProblemDiskChanged, v.ChangedOn...)
	}
	// Only the two ends of the stream know the copy's age without asking.
	if r := v.Recovery; r != nil && (o.By == v.RunsOn || o.By == v.RecoveryCopy) && isLate(r) {
		add(events.ProblemRecoveryLate, v.RecoveryCopy)
	}
	return problems
}

// disconnected reports whether a VM's host has lost the guest network, and no other host can stand in.
func disconnected(o status.Observation, v *v1.VM) bool {
	if v.State == v1.VM_OFF || !slices.Contains(o.NoNetwork, v.RunsOn) {
		return false
	}
	return v.State == v1.VM_UNPROTECTED || v.OtherCopy == "" ||
		slices.Contains(o.NoNetwork, v.OtherCopy) || slices.Contains(o.Unreachable, v.OtherCopy)
}

func isLate(r *v1.Recovery) bool {
	return r.State == v1.Recovery_LATE || r.State == v1.Recovery_CUT_OFF && (r.AgeMs == nil || r.GetAgeMs() > uint64(r.TargetMs))
}
