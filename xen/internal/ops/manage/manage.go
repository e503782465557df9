// Package manage is what operators talk to: it implements api.Member, so the command line, and any other listener that can name its
// caller, gets the same authorization, admission checks and answers.
//
// A command (v1.DoRequest) becomes an operation, which passes through these steps. All but plan and submit are optional.
//
//	inspect ──► plan ──► begin ──► prepare ──► submit ──► follow up ──► answer
//	(caller)    (loop)   (loop)    (goroutine) (loop)     (goroutine)
//
// Inspect gathers what takes time to find out: from other hosts, the hypervisor or devices. Plan authorizes the command, decides
// from that and from the pool's state, and changes nothing; a dry run then asks the host that would carry it out, and ends. Submit hands the
// engine the plan's model.Order. The type plan describes the rest.
//
// To add a command, add its message to the API schema, write a file with its planner, and name that in Manager.inspect. A field
// that holds a path, a device or a guest's configuration needs an administrator: see authorize.go.
//
// The node's loop owns all state of the package, and nothing that runs there touches a file, a device, the hypervisor or the network.
//
// The wiring calls New before it starts the node, and runs CleanUpImports in a goroutine.
package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/breakpoint"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/core/metrics"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/observe/status"
	"holdfast/xen/internal/ops/drill"
	"holdfast/xen/internal/ops/upgrade"
	"holdfast/xen/internal/pool/cluster"
	"holdfast/xen/internal/pool/copies"
	"holdfast/xen/internal/pool/inventory"
	"holdfast/xen/internal/pool/placement"
	"holdfast/xen/internal/vm/guest"
	"holdfast/xen/internal/vm/guestconfig"
	"holdfast/xen/internal/vm/sharedstorage"
	"holdfast/xen/internal/vm/volume"
	"holdfast/xen/member"
)

// Config is what a Manager works with.
type Config struct {
	Node        *node.Node
	Events      *events.Log
	Metrics     *metrics.Set
	Breakpoints *breakpoint.Set
	Toolstack   guestconfig.Toolstack
	Hypervisor  hypervisor.Hypervisor // nil on a witness
	Volumes     *volume.Store
	Shared      *sharedstorage.Host
	Guests      *guest.Host
	Copies      *copies.Keeper
	Cluster     *cluster.Cluster
	Inventory   *inventory.Inventory
	Placement   *placement.Controller
	Status      *status.Reporter
	Upgrade     *upgrade.Coordinator
	Drill       *drill.Runner

	// GuestConfigs has the files of guests that ProtectGuest may add.
	GuestConfigs guestconfig.Folder
	// Boot tells one boot of the machine from another.
	Boot string
}

// Manager answers operators. The methods of api.Member may be called from any goroutine but the loop.
type Manager struct {
	cfg  Config
	node *node.Node

	commands    map[string]command
	operations  []*operation // the most recent ones, the newest last
	forwarded   []string     // the IDs of the most recent commands that were sent on to a host
	vmIDsTried  int          // by newVMID
	untilBootAt time.Time    // when an operation was last recorded as ending with the next boot

	imports imports
}

var _ api.Member = (*Manager)(nil)

// New returns a Manager, and registers it with the node and the cluster.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, node: cfg.Node}
	m.commands = m.table()
	m.imports.created = make(chan struct{}, 1)
	cfg.Node.OnNotice(m.notice)
	cfg.Cluster.OnRegister(m.afterBoot)
	cluster.Handle(cfg.Cluster, methodDo, m.answerForwarded)
	cluster.Handle(cfg.Cluster, methodJudge, m.answerJudge)
	cluster.Handle(cfg.Cluster, methodCheckGrowth, m.answerCheckGrowth)
	cluster.Handle(cfg.Cluster, methodHasDomain, m.answerHasDomain)
	return m
}

// inLoop returns the result of a function that runs in the loop.
func inLoop[T any](n *node.Node, f func() T) (T, error) {
	var result, zero T
	if err := n.Do(func() { result = f() }); err != nil {
		return zero, err
	}
	return result, nil
}

// heard returns the members that this one hears, including itself.
func (m *Manager) heard() model.NodeSet {
	heard, _ := m.node.Reach()
	return heard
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
	token, err := m.cfg.Cluster.Invite(ctx, role, r.Name)
	switch {
	case errors.As(err, new(cluster.RefusedError)):
		return nil, fmt.Errorf("%w: %w", api.ErrRefused, err)
	case err != nil:
		return nil, err
	}
	if author := api.GiverOf(ctx).Name; author != "" {
		m.cfg.Events.Action(author, "", "", "%s invited a machine to join the pool as %s.", author, strings.TrimSpace(r.Role+" "+r.Name))
	}
	return &v1.InviteResponse{Token: token}, nil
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

// whileRunning returns a context that also ends with the daemon, and then has the cause node.ErrStopping.
func (m *Manager) whileRunning(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(m.node.Context(), func() { cancel(node.ErrStopping) })
	return ctx, func() { stop(); cancel(nil) }
}
