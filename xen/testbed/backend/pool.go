package backend

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	enginepool "holdfast/engine/pool"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/sim/client"
	"holdfast/xen/testbed/machine"
	"holdfast/xen/testbed/memnet"
	"holdfast/xen/vm/recovery"
)

// pool is a scenarios.Pool of daemons. Its methods take and return the script's numbers of members and VMs.
type pool struct {
	*agenda
	script *script.Script
	seed   uint64
	folder string
	log    *log

	ctx        context.Context
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	network  *memnet.Network
	lan      *machine.LAN
	observer *observer
	members  []*member // in the script's order
	vms      []*vm     // likewise
	clones   []*member

	led        model.NodeID
	onStage    func(model.VMID, sim.Stage, model.NodeID)
	violations []sim.Violation
	refusals   []sim.Notice // of VMs that have no number in the pool; in the script's numbers
}

func newPool(s *script.Script, opt scenarios.Options, folder string) *pool {
	p := &pool{agenda: newAgenda(), script: s, seed: opt.Seed, folder: folder}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.network = memnet.New(opt.Seed, silence(s))
	p.lan = machine.NewLAN(opt.Seed, p.network.Passes)
	p.observer, p.log = newObserver(p.Now), newLog(opt.Trace, p.Now)
	return p
}

// silence is after what time a connection is given up. It is to the time of suspicion as on real hosts.
func silence(s *script.Script) time.Duration { return s.Value(script.SettingSuspectAfter) * 3 / 2 }

// Start implements scenarios.Pool.
func (p *pool) Start(vms []sim.VM) error {
	declared := slices.Clone(p.script.Hosts)
	if p.script.Witness.Name != "" {
		declared = append(declared, p.script.Witness)
	}
	for i, d := range declared {
		m := &member{pool: p, id: model.NodeID(i + 1), name: d.Name, witness: i >= len(p.script.Hosts), spare: d.Spare}
		m.connect(byte(m.id))
		if d.Memory != 0 {
			p.lan.SetCapacity(d.Name, d.Memory)
		}
		if err := m.install(); err != nil {
			return err
		}
		p.members = append(p.members, m)
	}
	for _, spec := range vms {
		if err := p.lan.AddVM(spec); err != nil {
			return err
		}
		p.vms = append(p.vms, &vm{VM: spec, id: model.VMID(len(p.vms) + 1), wiped: map[*member]bool{}, open: map[*member]sim.Span{}})
		if spec.Recovery != "" || spec.Covered {
			p.vms[len(p.vms)-1].points = &points{sealing: map[*member]recovery.Point{}}
		}
	}
	p.lan.SetCopyRate(p.script.Bandwidth)
	p.lan.StartClients()
	return p.found()
}

// close ends all daemons, operators and guests, and waits for them.
func (p *pool) close() {
	for _, m := range slices.Concat(p.members, p.clones) {
		m.kill()
	}
	p.cancel()
	_ = p.lan.Close() // its files are about to be removed
	p.goroutines.Wait()
	p.log.close()
}

// Run implements scenarios.Pool.
func (p *pool) Run(until model.Time) {
	p.run(until)
	for _, v := range p.vms {
		v.sample(p.members, p.Now())
	}
}

// Begin implements scenarios.Pool.
func (p *pool) Begin(onStage func(model.VMID, sim.Stage, model.NodeID)) {
	p.onStage = onStage
	for _, v := range p.vms {
		if v.checkpoints = (checkpoints{}); v.points != nil {
			v.points.longest = 0
		}
	}
}

// violate reports a failure that is not for the script's expectations to judge. Any goroutine may call it.
func (p *pool) violate(rule, format string, args ...any) {
	v := sim.Violation{Rule: rule, At: p.Now(), Text: fmt.Sprintf(format, args...)}
	p.after(0, func() { p.violations = append(p.violations, v) })
}

func (p *pool) memberNamed(name string) *member {
	return p.members[slices.IndexFunc(p.members, func(m *member) bool { return m.name == name })]
}

// vmNamed returns nil if the script has no such VM.
func (p *pool) vmNamed(name string) *vm {
	if i := slices.IndexFunc(p.vms, func(v *vm) bool { return v.Name == name }); i >= 0 {
		return p.vms[i]
	}
	return nil
}

// leader returns what the running member knows that leads the log. Of two who believe so, it is the one who has applied more.
func (p *pool) leader() (leader *member, known view) {
	for _, m := range p.members {
		if v, running := m.view(); running && v.leader == m.identity.ID && v.applied >= known.applied {
			leader, known = m, v
		}
	}
	return leader, known
}

// Leader implements scenarios.Pool.
func (p *pool) Leader() model.NodeID {
	if m, _ := p.leader(); m != nil {
		p.led = m.id
	}
	return p.led
}

// Config implements scenarios.Pool.
func (p *pool) Config(id model.VMID) enginepool.Config {
	return p.scriptConfig(id, p.observer.newest(p.vms[id-1].Name))
}

// serving returns the VM's primary if its guest serves there, else NoNode.
func (p *pool) serving(id model.VMID) model.NodeID {
	at := p.Config(id).Primary
	if at == model.NoNode || p.members[at-1].frozen || !p.members[at-1].machine.Guest(p.vms[id-1].Name).Serving {
		return model.NoNode
	}
	return at
}

// Redundant implements scenarios.Pool.
func (p *pool) Redundant(id model.VMID) bool {
	c := p.Config(id)
	whole := !c.Exposed() && c.InSync == c.Homes && !c.DiskOnly || c.Level == model.LevelNone
	whole = whole || !c.Former.Empty() // it runs on its recovery copy, and its former primary has one in turn
	return whole && p.recoverable(p.vms[id-1]) && !c.Off && p.serving(id) != model.NoNode
}

// MembersUnsettled implements scenarios.Pool.
func (p *pool) MembersUnsettled() string {
	leader, known := p.leader()
	if leader == nil {
		return "nobody leads the pool's log"
	}
	return known.unsettled
}

// ClientStats implements scenarios.Pool.
func (p *pool) ClientStats(id model.VMID) client.Stats { return p.lan.ClientStats(p.vms[id-1].Name) }

// StopClients implements scenarios.Pool.
func (p *pool) StopClients() { p.lan.StopClients() }

// ClientsIdle implements scenarios.Pool.
func (p *pool) ClientsIdle() bool { return p.lan.ClientsIdle() }

// FinalReads implements scenarios.Pool.
func (p *pool) FinalReads() { p.lan.FinalReads() }
