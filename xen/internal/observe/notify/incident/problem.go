package incident

import (
	"fmt"
	"slices"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/observe/status"
)

// Kind is a kind of problem. It is part of the keys in the ledger.
type Kind string

// The kinds of problems.
const (
	NoQuorum     Kind = "no-quorum"
	Down         Kind = "down"
	Disconnected Kind = "disconnected"
	SplitBrain   Kind = "split-brain"
	Unmanaged    Kind = "unmanaged"
	Starting     Kind = "starting"
	HostLost     Kind = "host-lost"
	WitnessLost  Kind = "witness-lost"
	OutOfService Kind = "out-of-service"
	NetworkDown  Kind = "network-down"
	Unbootable   Kind = "unbootable"
	OneCopy      Kind = "one-copy"
	DiskChanged  Kind = "disk-changed"
	NotRedundant Kind = "not-redundant"
	LinkDown     Kind = "link-down"
	RecoveryLate Kind = "recovery-late"
	Maintenance  Kind = "maintenance"
	Resync       Kind = "resync"
)

// wording is how problems of a kind are reported. one and many are formats for the names of those that have the problem.
type wording struct {
	kind      Kind
	critical  bool
	one, many string
}

// kinds has the most serious first.
var kinds = []wording{
	{NoQuorum, true, "%s has no quorum", "%s have no quorum"},
	{Down, true, "%s is down", "%s are down"},
	{Disconnected, true, "clients cannot reach %s", "clients cannot reach %s"},
	{SplitBrain, true, "the copies of %s have diverged", "the copies of %s have diverged"},
	{Unmanaged, true, "%s was started outside Holdfast", "%s were started outside Holdfast"},
	{Starting, true, "%s has not started yet", "%s have not started yet"},
	{HostLost, false, "host %s is unreachable", "hosts %s are unreachable"},
	{WitnessLost, false, "witness %s is unreachable", "witnesses %s are unreachable"},
	{OutOfService, false, "%s is out of service", "%s are out of service"},
	{NetworkDown, false, "the guest network on %s is down", "the guest networks on %s are down"},
	{Unbootable, false, "%s could not boot on its other host", "%s could not boot on their other hosts"},
	{OneCopy, false, "%s has only one copy", "%s have only one copy"},
	{DiskChanged, false, "the disk of %s was changed from dom0", "the disks of %s were changed from dom0"},
	{NotRedundant, false, "%s is not redundant", "%s are not redundant"},
	{LinkDown, false, "link %s is down", "links %s are down"},
	{RecoveryLate, false, "the recovery copy of %s is late", "the recovery copies of %s are late"},
	{Maintenance, false, "%s is still in maintenance", "%s are still in maintenance"},
	{Resync, false, "the resync of %s has not finished", "the resyncs of %s have not finished"},
}

// Problem is something that is wrong now.
type Problem struct {
	Kind Kind   `json:"kind"`
	Name string `json:"name"` // of what has the problem, as a sentence has it
	VM   string `json:"vm,omitempty"`
	// Members are those that it is about, or whose loss has caused it.
	Members []string `json:"members,omitempty"`
}

func (p Problem) key() string { return string(p.Kind) + "/" + p.Name }

func (p Problem) critical() bool {
	return slices.ContainsFunc(kinds, func(w wording) bool { return w.kind == p.Kind && w.critical })
}

// known reports whether this release can word a problem. A later one may report others.
func (p Problem) known() bool {
	return slices.ContainsFunc(kinds, func(w wording) bool { return w.kind == p.Kind })
}

// Assess returns the problems that one member sees.
func Assess(o status.Observation) []Problem {
	problems := memberProblems(o)
	if !o.Majority { // what it knows of the VMs may be outdated
		return append(problems, Problem{Kind: NoQuorum, Name: o.By, Members: []string{o.By}})
	}
	for _, v := range o.Vms {
		problems = append(problems, vmProblems(o, v)...)
	}
	// A pool of fewer than three members is never redundant. That is no incident, and would keep every other one open. The loss of
	// a member is reported as such in a moment.
	if !o.Redundant && !o.Failing && len(problems) == 0 && len(o.Members) >= 3 && !slices.ContainsFunc(o.Members, isLeaving) {
		problems = append(problems, Problem{Kind: NotRedundant, Name: "the pool"})
	}
	return problems
}

func isLeaving(m *v1.Member) bool { return m.State == v1.Member_LEAVING }

func memberProblems(o status.Observation) (problems []Problem) {
	for _, m := range o.Members {
		add := func(kind Kind, name string) {
			problems = append(problems, Problem{Kind: kind, Name: name, Members: []string{m.Name}})
		}
		switch lost := slices.Contains(o.Unreachable, m.Name); {
		case lost && m.Role == "witness":
			add(WitnessLost, m.Name)
		case lost:
			add(HostLost, m.Name)
		default:
			for _, l := range m.Links {
				if ends := []string{min(o.By, m.Name), max(o.By, m.Name)}; !l.Up {
					problems = append(problems, Problem{Kind: LinkDown, Name: l.Name + " between " + events.List(ends), Members: ends})
				}
			}
		}
		if slices.Contains(o.Maintenance, m.Name) {
			add(Maintenance, m.Name)
		}
		if slices.Contains(o.NoNetwork, m.Name) {
			add(NetworkDown, m.Name)
		}
		for _, component := range m.OutOfService {
			if component == "host" {
				add(OutOfService, "host "+m.Name)
			} else {
				add(OutOfService, fmt.Sprintf("the %s on %s", component, m.Name))
			}
		}
	}
	return problems
}

func vmProblems(o status.Observation, v *v1.VM) (problems []Problem) {
	add := func(kind Kind, members ...string) {
		problems = append(problems, Problem{Kind: kind, Name: v.Name, VM: v.Name, Members: members})
	}
	switch {
	case v.State == v1.VM_OUT_OF_SERVICE:
		add(Down)
	case v.State == v1.VM_STANDS_STILL:
		add(Down, v.OtherCopy)
	case v.State == v1.VM_NOT_KNOWN && slices.Contains(o.Unreachable, v.RunsOn): // or else a member that hears its host reports on it
		add(Down, v.RunsOn)
	case v.State == v1.VM_STARTING:
		add(Starting)
	case v.State == v1.VM_UPGRADING || v.State == v1.VM_ONE_COPY && o.Resyncing[v.Name]:
		add(Resync, v.OtherCopy)
	case v.State == v1.VM_ONE_COPY:
		add(OneCopy, v.OtherCopy)
	}
	if disconnected(o, v) {
		add(Disconnected)
	}
	if o.Unbootable[v.Name] {
		add(Unbootable, v.OtherCopy)
	}
	if len(v.DivergedOn) > 0 {
		add(SplitBrain)
	}
	if len(v.UnmanagedOn) > 0 {
		add(Unmanaged)
	}
	if len(v.ChangedOn) > 0 {
		add(DiskChanged, v.ChangedOn...)
	}
	// Only the two ends of the stream know the copy's age without asking.
	if r := v.Recovery; r != nil && (o.By == v.RunsOn || o.By == v.RecoveryCopy) && isLate(r) {
		add(RecoveryLate, v.RecoveryCopy)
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
