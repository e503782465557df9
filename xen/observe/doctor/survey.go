package doctor

import (
	"context"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/settings"
	"holdfast/xen/vm/guestconfig"
)

// survey is everything that the rules know.
type survey struct {
	now     time.Time
	status  *v1.StatusResponse
	members []*member
	vms     []vm

	notifies    bool   // mail or a webhook is configured
	mailMissing string // the setting that a half-configured mail channel lacks
	outputLease bool
	alerts      *v1.AlertStatusResponse
}

// member is what is known of one.
type member struct {
	*v1.Member
	// silence is why the member did not reply at all. If it is empty, Version and the clock are known.
	silence string
	// slow means that the reply only took too long, and that its heartbeats still arrive.
	slow bool
	// clockAhead is how far its clock is ahead of the responding member's, give or take clockError.
	clockAhead, clockError time.Duration

	facts   *facts // nil: the member is silent, or failed with failure
	failure string

	machine     *hypervisor.Machine // nil: a witness, or its toolstack did not answer
	capacityMiB uint64              // the memory for the pool's VMs; 0: not known
}

// vm is a VM that is meant to run.
type vm struct {
	name, level     string
	primary, second string // hosts; second is empty if there is none
	memoryMiB       uint64
	unbootable      string // why second could not boot it
	gains           []guestconfig.Gain
	grantFrames     uint64 // see guestconfig.Spec.NeededGrantFrames
	defaultTSC      bool   // it can move while it runs, and leaves the mode of its time stamp counter to Xen
}

func (m *member) isHost() bool    { return m.Role == "host" }
func (m *member) simulated() bool { return m.facts != nil && m.facts.Simulated }

func (s *survey) hosts() (hosts []*member) {
	for _, m := range s.members {
		if m.isHost() {
			hosts = append(hosts, m)
		}
	}
	return hosts
}

// replicate reports whether two members mirror VMs to each other, or will. In a larger pool, not all hosts need to have links between them.
func (s *survey) replicate(a, b *member) bool {
	if len(s.hosts()) == pool.MinHosts {
		return a.isHost() && b.isHost()
	}
	for _, v := range s.vms {
		if v.primary == a.Name && v.second == b.Name || v.primary == b.Name && v.second == a.Name {
			return true
		}
	}
	return false
}

// survey asks all members at the same time, so that it ends within its time limit however many of them do not reply.
func (c *Checker) survey() (*survey, error) {
	n := c.node
	ctx, cancel := context.WithTimeout(n.Context(), c.timeout())
	defer cancel()
	before, err := n.Snapshot()
	if err != nil {
		return nil, err
	}
	heard, _ := before.Reach()
	heard &= before.Members().All()
	s := &survey{now: time.Now()}
	var replies [model.MaxNode + 1]*member
	var machines map[model.NodeID]hypervisor.Machine
	var calls sync.WaitGroup
	for id := range heard.All() {
		calls.Go(func() { replies[id] = c.ask(ctx, id) })
	}
	calls.Go(func() { machines = c.machines(ctx, heard) })
	calls.Go(func() { s.alerts, _ = c.cfg.Alerts(ctx) }) // the rule reports the members that are missing from it
	s.status, err = c.status(ctx)
	if calls.Wait(); err != nil {
		return nil, err
	}
	return s, n.Inspect(func(after *node.Snapshot) { c.complete(s, after, replies[:], machines) })
}

// status tries again on a patient member, because the status has a time limit of its own that patience does not extend.
func (c *Checker) status(ctx context.Context) (*v1.StatusResponse, error) {
	for attempt := 1; ; attempt++ {
		if status, err := c.cfg.Status(ctx); err == nil || attempt >= c.cfg.Patience || ctx.Err() != nil {
			return status, err
		}
	}
}

// call is Cluster.Call within the survey's time limit. Only the Method of a request can carry a limit to the other member;
// without a name, it calls nothing.
func (c *Checker) call(ctx context.Context, id model.NodeID, q cluster.Request) (cluster.Reply, error) {
	if c.timeout() > cluster.CallTimeout {
		q.Method = &cluster.MethodCall{Timeout: c.timeout()}
	}
	return c.cfg.Cluster.Call(ctx, id, q)
}

// machines returns what the toolstacks say. A patient member asks again those that were too slow for the inventory.
func (c *Checker) machines(ctx context.Context, heard model.NodeSet) map[model.NodeID]hypervisor.Machine {
	found := c.cfg.Inventory.Machines(ctx, "")
	if found == nil || c.timeout() <= cluster.CallTimeout {
		return found
	}
	var replies [model.MaxNode + 1]cluster.Reply
	var calls sync.WaitGroup
	for id := range heard.All() {
		if _, known := found[id]; !known {
			calls.Go(func() { replies[id], _ = c.call(ctx, id, cluster.Request{Machine: true}) }) // the rules report what is missing
		}
	}
	calls.Wait()
	for id := range heard.All() {
		if machine := replies[id].Machine; machine != nil {
			found[id] = *machine
		}
	}
	return found
}

// ask returns what a member says of itself. Every release tells its time and its version. The facts are asked for at the same time,
// so that each request has the whole time limit.
func (c *Checker) ask(ctx context.Context, id model.NodeID) *member {
	m := &member{Member: &v1.Member{}}
	var inspection sync.WaitGroup
	defer inspection.Wait()
	inspection.Go(func() {
		var err error
		m.facts, err = cluster.Ask[struct{}, facts](ctx, c.cfg.Cluster, id, factsMethod, &struct{}{}, c.timeout())
		if err != nil {
			m.failure = reason(err)
		}
	})
	asked := c.cfg.Clock()
	reply, err := c.call(ctx, id, cluster.Request{})
	if err != nil {
		inspection.Wait()
		m.silence, m.slow, m.facts = reason(err), timedOut(err), nil // the rules expect no facts of a silent member
		return m
	}
	m.Version, m.clockError = reply.Version, c.cfg.Clock().Sub(asked).Abs()/2
	m.clockAhead = reply.Time.Sub(asked.Add(m.clockError))
	return m
}

// complete adds the members, and what the pool's log says. It is for the loop.
func (c *Checker) complete(s *survey, n *node.Snapshot, replies []*member, machines map[model.NodeID]hypervisor.Machine) {
	measured := map[model.NodeID]uint32{}
	for id, machine := range machines {
		measured[id] = machine.CapacityMiB
	}
	view := c.cfg.Placement.View(placement.Proposal{Capacities: measured})
	heard, _ := n.Reach()
	for _, listed := range s.status.Members {
		id := n.FindMember(listed.Name)
		m := &member{Member: listed, silence: "it sends no heartbeats"}
		if replies[id] != nil {
			m = replies[id]
			m.slow = m.slow && heard.Has(id)
			listed.Version, m.Member = m.Version, listed
		}
		if machine, known := machines[id]; known {
			m.machine = &machine
		}
		m.capacityMiB = uint64(view.Rules.Host(id).Memory)
		s.members = append(s.members, m)
	}
	off := map[string]bool{}
	for _, v := range s.status.Vms {
		off[v.Name] = v.State == v1.VM_OFF
	}
	for _, placed := range view.VMs {
		v := vm{
			name: n.VMName(placed.VM), level: placed.Level.String(), memoryMiB: uint64(view.Rules.VM(placed.VM).Memory),
			primary: n.MemberName(placed.Primary), second: n.MemberName(placed.Homes.Other(placed.Primary)),
		}
		if spec := c.cfg.Inventory.Spec(placed.VM); spec != nil {
			v.gains, v.grantFrames = spec.Gains, spec.NeededGrantFrames
			v.defaultTSC = spec.DefaultTSC && spec.Type != guestconfig.TypePV
		}
		if v.unbootable = c.cfg.Inventory.Unbootable(v.second, v.name); !off[v.name] {
			s.vms = append(s.vms, v)
		}
	}
	values := settings.Read(n)
	s.outputLease = values.OutputLease
	s.notifies, s.mailMissing = values.Notifies(), values.Mail.Missing()
}
