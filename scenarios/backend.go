package scenarios

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/sim/client"
)

// Backend is something that scripts run on: the simulator, real daemons in one process, or the lab's Xen hosts.
type Backend interface {
	// Supports returns the first thing in a script that the backend cannot do or see, and why; nil if it can run all of it.
	Supports(s *script.Script) error
	// Run runs a supported script. It may be called from several goroutines. It fails only if ctx ends or the script could
	// not be executed: broken rules and unmet expectations are in the result.
	Run(ctx context.Context, s *script.Script, opt Options) (*reports.Scenario, error)
}

// BackendFunc is a Backend that supports every script.
type BackendFunc func(context.Context, *script.Script, Options) (*reports.Scenario, error)

// Supports returns nil.
func (BackendFunc) Supports(*script.Script) error { return nil }

// Run calls f.
func (f BackendFunc) Run(ctx context.Context, s *script.Script, opt Options) (*reports.Scenario, error) {
	return f(ctx, s, opt)
}

// Simulator returns the backend that is Run.
func Simulator() BackendFunc { return Run }

// Pool is the system under test, for backends that can see inside it and so leave the script to Drive. Members and VMs are
// numbered from 1 in the order of the script, the witness last. Drive calls all methods but Now from one goroutine.
type Pool interface {
	// Start begins to set up the pool that the script describes, which goes on during Run. The VMs' recorders
	// are not safe for concurrent use.
	Start(vms []sim.VM) error
	// Begin is called when the pool is set up. From then on Run calls onStage, unless it is nil, whenever a VM reaches a
	// stage. The member stays at the stage until onStage returns.
	Begin(onStage func(vm model.VMID, stage sim.Stage, member model.NodeID))
	// Finish ends all clients and returns what was observed. Only Now, Leader, Config and ClientStats are called after it.
	Finish() *Record

	// Now is the pool's time.
	Now() model.Time
	// Run lets time pass.
	Run(until model.Time)
	// At has Run call do at a time.
	At(t model.Time, do func())

	// Inject begins a fault or gives an order, and schedules the end of one that has a duration. member and peer are whom
	// its roles mean now, or NoNode. Faults of links come as ChangeWire and CutLAN instead. It may fail with ErrNoCopy.
	Inject(f *faults.Fault, member, peer model.NodeID) error
	// ChangeWire changes what is wrong with one direction of a link.
	ChangeWire(from, to model.NodeID, link model.Link, change func(*sim.Wire))
	// CutLAN cuts a host off the guests' network where it cannot see that, or reconnects it.
	CutLAN(host model.NodeID, cut bool)
	// HealAll ends every fault, clears what is out of service, and switches on every VM that is off.
	HealAll()

	// Leader returns who leads the pool's log, or did last.
	Leader() model.NodeID
	// Config returns the newest committed configuration of a VM; Gen is 0 if there is none.
	Config(vm model.VMID) pool.Config
	// Redundant reports whether a VM serves and has all the redundancy of its level.
	Redundant(vm model.VMID) bool
	// MembersUnsettled says what the pool still has to do about its members and voters, or nothing.
	MembersUnsettled() string

	// ClientStats returns the counters of a VM's clients.
	ClientStats(vm model.VMID) client.Stats
	// StopClients lets clients finish their operations and begin no others.
	StopClients()
	// ClientsIdle reports whether no client waits for an answer.
	ClientsIdle() bool
	// FinalReads has one client of each VM read every key once.
	FinalReads()
}

// ErrNoCopy is returned by Inject for a fault of a disk copy that the member does not have.
var ErrNoCopy = errors.New("the member has no copy of the VM")

// Record is what a pool observed during a run. What it cannot see stays zero.
type Record struct {
	// TraceHash identifies a run that can be repeated exactly, and Events counts what happened in it.
	TraceHash string
	Events    int64
	// Violations are the rules that the pool's own monitors saw broken.
	Violations []sim.Violation
	// Notices are those of all engines, in order.
	Notices []sim.Notice
	// MembersUnsettled is what the method of that name says at the end.
	MembersUnsettled string
	// VMs are in the order of the script.
	VMs []VMRecord
	// OutputDelay is how long the output of ft guests was held back, since Begin.
	OutputDelay reports.Delay
	// Checkpoints counts how often guests were suspended for one since Begin: for Suspended in all, for LongestSuspended at most.
	Checkpoints                 int64
	Suspended, LongestSuspended time.Duration
}

// VMRecord is the part of a Record about one VM.
type VMRecord struct {
	// Changes are its committed configurations, in order.
	Changes []sim.Change
	// Spans say which hosts had an instance of it.
	Spans []sim.Span
	// Boots counts how often its system came up, the first time included.
	Boots int
	// Serving is the host that serves it at the end, or NoNode. Redundant and GuestFault, the result of the guest's
	// own checks, are of that moment too.
	Serving    model.NodeID
	Redundant  bool
	GuestFault error
	// MemoryLosses are its starts at level ft without its memory.
	MemoryLosses []sim.MemoryLoss
	// MemoryCuts are those of them that no engine could have prevented, if its service keeps everything in memory.
	MemoryCuts []sim.Cut
	// Cuts are what starts from its recovery copy lost, and RecoveryAge is the highest age of its recovery point.
	Cuts        []sim.Cut
	RecoveryAge time.Duration
}
