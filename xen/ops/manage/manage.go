// Package manage is what operators talk to: it implements api.Member, so the command line, and any other listener that can name its
// caller, gets the same authorization, admission checks and answers.
//
// A command (v1.DoRequest) becomes an operation, which passes through these steps. All but plan and submit are optional.
//
//	inspect ──► plan ──► begin ──► prepare ──► submit ──► follow up ──► answer ──► effect
//	(caller)    (loop)   (loop)    (goroutine) (loop)     (goroutine)
//
// Before them, the runner checks the caller's role, and forwards a command that another host has to run. Inspect gathers what takes
// time to find out: from other hosts, the hypervisor or devices. Plan decides from that and from the pool's state, and changes
// nothing. The runner then asks package activity whether the command may overlap with what is under way, and checks the confirmation.
// A dry run asks the host that would carry the plan out, and ends. Submit hands the engine the plan's model.Command. The type plan
// describes the rest.
//
// From begin on, an operation has a record that every member shows. The answer says that the pool has decided. If the command has a
// goal (see goal.Of), the follower keeps the record running until a status shows that goal reached, or out of reach.
//
// table.go has one row for each command. Related commands are the methods of one type, such as recoveryCommands, over the shared
// core. To add a command, add its message to the API schema, write its planner, and add its row here and in package activity.
//
// The node's loop owns all state of the package but that of imports, and nothing that runs there touches a file, a device, the
// hypervisor or the network.
//
// The wiring calls New before it starts the node, and runs CleanUpImports and ContinueInterrupted in goroutines.
package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member"
	"holdfast/xen/observe/status"
	"holdfast/xen/ops/drill"
	"holdfast/xen/ops/exports"
	"holdfast/xen/ops/machines"
	"holdfast/xen/ops/power"
	"holdfast/xen/ops/replace"
	"holdfast/xen/ops/upgrade"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/copies"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/overrides"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/sharedstorage"
	"holdfast/xen/vm/volume"
)

// Config is what a Manager works with.
type Config struct {
	Node        *node.Node
	Events      *events.Log
	Metrics     *metrics.Set
	Breakpoints *breakpoint.Set
	Toolstack   guestconfig.Toolstack
	Hypervisor  hypervisor.Hypervisor // nil on a witness
	Lister      hypervisor.Lister     // may be nil
	Volumes     *volume.Store
	Shared      *sharedstorage.Host
	Guests      *guest.Host
	Copies      *copies.Keeper
	Cluster     *cluster.Cluster
	Inventory   *inventory.Inventory
	Placement   *placement.Controller
	Operations  *operations.Registry
	Overrides   *overrides.Tracker
	Status      *status.Reporter
	Upgrade     *upgrade.Coordinator
	Drill       *drill.Runner
	Power       *power.Controller
	Snapshots   *snapshots.Keeper
	Activity    *activity.Tracker
	Exports     *exports.Store
	Machines    *machines.Service

	Backups      *backup.Scheduler
	Destinations *backup.Registry

	// GuestConfigs has the files of guests that ProtectGuest may add.
	GuestConfigs guestconfig.Folder
	// Boot tells one boot of the machine from another.
	Boot string
	// Pool is the pool's name.
	Pool string
}

// Manager answers operators. The methods of api.Member may be called from any goroutine but the loop.
type Manager struct {
	*core
	reverter  *reverter
	runner    *runner
	admission *admission

	// The families of commands.
	protect     *protectCommands
	imports     *importCommands
	forget      *forgetCommand
	config      *configCommands
	disc        *discCommand
	power       *powerCommands
	moves       *moveCommands
	grow        *growCommand
	lastResort  *lastResortCommands
	backups     *backupCommands
	clones      *cloneCommands
	recovery    *recoveryCommands
	disruptions *disruptionCommands
	machines    *machineCommands
	settings    *settingCommands
}

var _ api.Member = (*Manager)(nil)

// New returns a Manager, and registers it with the node and the cluster.
func New(cfg Config) *Manager {
	m := assemble(cfg)
	m.replacer = replace.New(replace.Config{
		Node: cfg.Node, Events: cfg.Events, Metrics: cfg.Metrics, Cluster: cfg.Cluster, Guests: cfg.Guests, Volumes: cfg.Volumes,
		Inventory: cfg.Inventory, Activity: cfg.Activity, Snapshots: cfg.Snapshots, Operations: cfg.Operations, Start: m.power.startForRestart,
	})
	cfg.Node.OnNotice(m.reverter.notice)
	cfg.Cluster.OnRegister(m.reverter.afterBoot)
	cluster.Handle(cfg.Cluster, methodDo, m.runner.answerForwarded)
	for _, alias := range methodDoAliases {
		cluster.Handle(cfg.Cluster, alias, m.runner.answerForwarded)
	}
	cluster.Handle(cfg.Cluster, methodDisc, m.disc.answerDisc)
	cluster.Handle(cfg.Cluster, methodReleased, m.forget.answerReleased)
	cluster.Handle(cfg.Cluster, methodDelete, m.forget.answerDelete)
	cluster.HandleStream(cfg.Cluster, streamBackup, m.backups.serveBackup)
	cluster.Handle(cfg.Cluster, methodForcedOff, m.runner.answerForcedOff)
	cluster.Handle(cfg.Cluster, methodJudge, m.runner.answerJudge)
	cluster.Handle(cfg.Cluster, methodCheckGrowth, m.grow.answerCheckGrowth)
	cluster.Handle(cfg.Cluster, methodHasDomain, m.protect.answerHasDomain)
	return m
}

// assemble connects the parts of a Manager. Each gets only the others that it calls.
func assemble(cfg Config) *Manager {
	c := &core{cfg: cfg, node: cfg.Node}
	m := &Manager{core: c}
	m.reverter = &reverter{core: c}
	m.runner = &runner{core: c, reverter: m.reverter, staged: map[string]*operations.Record{}, retries: map[retryKey]*retry{}}
	m.runner.follower = &follower{core: c, woken: make(chan struct{}, 1)}
	m.admission = &admission{core: c}
	m.protect = &protectCommands{core: c, runner: m.runner, admission: m.admission}
	m.imports = &importCommands{core: c, runner: m.runner, admission: m.admission, protect: m.protect, created: make(chan struct{}, 1)}
	m.forget = &forgetCommand{core: c}
	m.disc = &discCommand{core: c}
	m.config = &configCommands{core: c, admission: m.admission}
	m.power = &powerCommands{core: c, config: m.config}
	m.recovery = &recoveryCommands{core: c, admission: m.admission}
	m.moves = &moveCommands{core: c, runner: m.runner, admission: m.admission, protect: m.protect, recovery: m.recovery}
	m.grow = &growCommand{core: c, runner: m.runner}
	m.lastResort = &lastResortCommands{core: c}
	m.backups = &backupCommands{core: c, runner: m.runner, imports: m.imports}
	m.clones = &cloneCommands{core: c, imports: m.imports, backups: m.backups}
	m.machines = &machineCommands{core: c}
	m.disruptions = &disruptionCommands{core: c}
	m.settings = &settingCommands{core: c, runner: m.runner, admission: m.admission}
	m.runner.commands = m.table()
	return m
}

// Status returns the state of the pool.
func (m *Manager) Status(ctx context.Context) (*v1.StatusResponse, error) {
	return m.cfg.Status.Status(ctx)
}

// Invite makes a token with which one machine can join the pool.
func (m *Manager) Invite(ctx context.Context, r *v1.InviteRequest) (*v1.InviteResponse, error) {
	role := member.Role(r.Role)
	if role != member.Host && role != member.Witness {
		return nil, fmt.Errorf("there is no role %q: use host or witness", r.Role)
	}
	token, err := m.invite(ctx, role, r)
	switch {
	case errors.As(err, new(cluster.RefusedError)):
		return nil, fmt.Errorf("%w: %w", api.ErrRefused, err)
	case err != nil:
		return nil, err
	}
	if author := api.PrincipalOf(ctx).Name; author != "" {
		m.cfg.Events.Action(author, "", "", "%s invited a machine to join the pool as %s.", author, strings.TrimSpace(r.Role+" "+r.Name))
	}
	return &v1.InviteResponse{Token: token}, nil
}

// invite first frees the name, if the request asks for that.
func (m *Manager) invite(ctx context.Context, role member.Role, r *v1.InviteRequest) (token string, err error) {
	if r.Replace {
		if role != member.Host {
			return "", cluster.RefusedError("only a host can replace a member; a lost witness has to leave first")
		}
		renamed, err := m.cfg.Cluster.FreeName(ctx, r.Name)
		if err != nil {
			return "", err
		}
		author := api.PrincipalOf(ctx).Name
		m.cfg.Events.Action(author, "", renamed, "%s renamed the unreachable host %s to %s, in order to replace it.", author, r.Name, renamed)
	}
	return m.cfg.Cluster.Invite(ctx, role, r.Name)
}

// Halt sets a breakpoint, and returns when the VM has reached it.
func (m *Manager) Halt(ctx context.Context, r *v1.HaltRequest) (*v1.HaltResponse, error) {
	if !slices.Contains(api.Stages(), api.Stage(r.Stage)) {
		return nil, fmt.Errorf("%w of a stage %q; the stages are %s", api.ErrUnknown, r.Stage, strings.Trim(fmt.Sprint(api.Stages()), "[]"))
	}
	id, err := inLoop(m.node, func() model.VMID { return m.node.FindVM(r.Vm) })
	if err != nil {
		return nil, err
	}
	if id == 0 {
		return nil, fmt.Errorf("%w of %s; \"holdfast status\" lists VMs", api.ErrUnknown, r.Vm)
	}
	ctx, cancel := m.whileRunning(ctx)
	defer cancel()
	if m.cfg.Breakpoints.Await(ctx, r.Vm, api.Stage(r.Stage), r.Nth) != nil {
		return nil, context.Cause(ctx)
	}
	return &v1.HaltResponse{}, nil
}

// GoOn resumes the member from all breakpoints that it has reached. The others stay set.
func (m *Manager) GoOn(context.Context) (*v1.GoOnResponse, error) {
	m.cfg.Breakpoints.ResumeAll()
	return &v1.GoOnResponse{}, nil
}

// Do runs a command, and waits a while for its answer. A command with an OrderId that is known is not run again.
func (m *Manager) Do(ctx context.Context, principal api.Principal, command *v1.DoRequest) (*v1.DoResponse, error) {
	r := request{command, principal}
	answer, err := m.runner.dispatch(ctx, r, true)
	return withSubject(r, answer), err
}

// Denied implements api.Auditor.
func (m *Manager) Denied(caller api.Principal, route string) {
	m.cfg.Events.Denied(caller.Name, "", "", "the call "+strings.TrimPrefix(route, "/holdfast.v1."))
}

// UnmanagedGuests returns the guests of this host that are not the pool's, and for each whether it has a domain. One without has a
// configuration file. With an error, the list is incomplete. It must not be called in the loop.
func (m *Manager) UnmanagedGuests() (running map[string]bool, err error) {
	return m.protect.unmanagedGuests()
}

// DescribeGuest puts an unmanaged guest through those checks of the command protect that need no other host. It returns nil if the
// guest exists only as the name of a file that is for another guest. It must not be called in the loop.
func (m *Manager) DescribeGuest(name string, running bool) *v1.Guest {
	return m.protect.describeGuest(name, running)
}

// CleanUpImports settles the imports that their callers, or an earlier daemon, left unfinished. It returns when the node ends, and is
// not for the loop.
func (m *Manager) CleanUpImports() { m.imports.cleanUpImports() }

// ContinueInterrupted completes the restarts, restores and keep-copy operations that were interrupted. It returns when the node ends,
// and is not for the loop.
func (m *Manager) ContinueInterrupted() { m.replacer.Continue() }
