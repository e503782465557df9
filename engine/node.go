package engine

import (
	"fmt"

	"holdfast/engine/control"
	"holdfast/engine/lease"
	"holdfast/engine/model"
	"holdfast/engine/pair"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// Node is the engine of one pool member. It is not safe for concurrent use.
type Node struct {
	cfg         Config
	incarnation uint64
	log         *control.Log
	pool        *pool.State
	replaced    *pool.State // what pool was before it was replaced, until the log has caught up

	peers  []peer // by NodeID
	others []model.NodeID
	near   model.NodeSet // of the others: those that vote with this one or share a VM
	metAt  uint64        // place in the log up to which the peers are in line with it
	metOf  model.NodeSet // what was mentioned then

	mentioned model.NodeSet // heard by peers while this node is astray

	voters, learners model.NodeSet // as of then
	settings         *vm.Settings
	vmTable
	copyTrusts
	dependency durabilityDependency

	now          model.Time // the clock less the time for which this node did not run
	stalled      model.Time // how long that was in all
	stalledUntil model.Time // until when it may not know what the pool did meanwhile
	wakeAt       model.Time // what the runner was asked for, on its clock
	dueAt        model.Time // the same on this node's
	ownDue       model.Time // when the node itself has something to do, besides its VMs

	rate        rate
	heartbeatAt model.Time
	detectAt    model.Time
	graceUntil  model.Time // until then links get the benefit of the doubt
	gossip      int
	nic         bool
	avoidRoutes model.NodeSet // see model.EventAvoidRoute
	noTunnel    model.NodeSet // likewise
	inventoried bool          // what an earlier incarnation left behind is known
	// inMaintenance and evacuated are what was said about this host's maintenance.
	inMaintenance, evacuated bool

	logProgress   logProgress
	leaving       bool   // this machine is about to be switched off
	unreadableLog error  // the log holds something that this version cannot read
	leads         bool   // it led the log when it was last drained
	ledIn         uint64 // the newest term whose leader this node knew
	logBusy       bool   // the control log may have something to say
	tokens        uint64
	sessions      uint64
	operations
	troubles []troubled
	governor governor
	resyncs  resyncs

	lease    *lease.Holder
	renewAt  model.Time                    // when to propose the renewal (again)
	renewals [model.MaxNode + 1]model.Time // when the newest of each member was applied here
	unsafe   bool                          // that this host cannot renew was said

	out model.Effects
}

// New returns the node that the records persisted by its earlier lives make; there
// are none before the first. Errors wrap ErrConfig, or say that the records are damaged.
func New(cfg Config, records []model.Record) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	store, err := control.Fold(records)
	if err != nil {
		return nil, fmt.Errorf("engine: the records of node %d cannot be read; restore them or let the node join anew: %w", cfg.ID, err)
	}
	n := &Node{cfg: cfg, pool: newPool(&cfg), nic: true, wakeAt: model.Never}
	if n.cfg.Lease == (lease.Config{}) {
		n.cfg.Lease = lease.Default()
	}
	n.lease, n.settings = lease.NewHolder(n.cfg.Lease), n.cfg.settings()
	n.peers, n.erased = make([]peer, model.MaxNode+1), make(map[model.VMID]bool)
	voters := pool.FirstVoters(n.pool.Members(), cfg.Voters)
	n.log, err = control.New(control.Config{
		ID: cfg.ID, Voters: voters, Learners: (cfg.Hosts | cfg.Witnesses) &^ voters,
		Witness: cfg.Witness || cfg.Witnesses.Has(cfg.ID), Seed: cfg.Seed, Grid: cfg.Timing.Grid,
	}, store)
	if err != nil {
		return nil, fmt.Errorf("engine: node %d: %w", cfg.ID, err)
	}
	if err := n.readNote(n.log.Note()); err != nil {
		return nil, fmt.Errorf("engine: the records of node %d cannot be read: %w: %w", cfg.ID, control.ErrStore, err)
	}
	n.log.SetSnapshot(n.snapshot, n.restore)
	n.meet()
	return n, nil
}

// Pool returns the pool's state as far as this node knows it. It must not be changed.
func (n *Node) Pool() *pool.State { return n.pool }

// Compared returns how the comparison of the VM's two copies stands, which this node runs; see mirror.Primary.Compared.
func (n *Node) Compared(vm model.VMID) (done, here, there int, ok bool) {
	if t := n.vm(vm); t != nil && t.Mirror() != nil {
		return t.Mirror().Compared()
	}
	return 0, 0, 0, false
}

// Oldest returns the id of the oldest disk operation that the VM's mirror has under way here; see mirror.Primary.Oldest. It returns 0 if the VM
// does not run here.
func (n *Node) Oldest(vm model.VMID) uint64 {
	if t := n.vm(vm); t != nil && t.Mirror() != nil {
		return t.Mirror().Oldest()
	}
	return 0
}

// Follows returns the session in which this node keeps a copy of the VM for its primary, or 0. What belongs to another session must not touch
// the copy.
func (n *Node) Follows(vm model.VMID) uint64 {
	if t := n.vm(vm); t != nil {
		return t.Follows()
	}
	return 0
}

// Leader returns the member that this node takes for the control log's leader, or NoNode.
func (n *Node) Leader() model.NodeID { return n.log.Leader() }

// Voters returns the members whose majority decides in the control log, as far as this node knows.
func (n *Node) Voters() model.NodeSet { return n.log.Voters() }

// Step takes one event that happened at now and returns what has to be done, in order. The
// slice is valid until the next call.
func (n *Node) Step(now model.Time, ev *model.Event) []model.Effect {
	n.out.Reset()
	if n.unreadableLog != nil {
		n.silent(ev)
		return n.out.List
	}
	n.clock(now, ev)
	n.handle(ev)
	n.inventoried = !n.cfg.Passive && ev.Kind != model.EventStart && ev.Kind != model.EventInstance
	if !n.calm() {
		n.timers()
		n.review()
		n.drain()
		if n.unreadableLog != nil {
			n.fallSilent()
			return n.out.List
		}
		if n.inventoried { // not before it is known which instances an earlier incarnation left behind
			n.keepLease()
			n.maintained()
			n.reconcile()
		}
		n.recount()
		n.ownDue = min(n.heartbeatAt, n.detectAt, n.log.NextWake(), n.operationsDueAt(), n.leaseAt())
	}
	n.shareWindows()
	n.ship()
	n.attest()
	n.route()
	n.wake()
	return n.out.List
}

// calm reports whether the event was the matter of one part of a VM, and nothing else is due. Then the node has nothing
// to decide.
func (n *Node) calm() bool {
	if len(n.touched) != 1 || n.touched[0].stale || n.logBusy || n.now >= n.dueAt || n.needs.Home > 0 {
		return false // a host with a lease looks at it in every step
	}
	return n.touched[0].NextWake() > n.now
}

// clock advances the node's time. Time in which the node itself was stopped does not count. After a freeze everybody
// else would look dead, though nobody had a chance to be heard.
func (n *Node) clock(now model.Time, ev *model.Event) {
	if ev.Kind == model.EventStart {
		n.now, n.incarnation = now, ev.ID
		n.log.SetIncarnation(ev.ID)
		n.settings.EarlierLeasesEnd = now.Add(pair.LeaseWait(n.cfg.Pair.Lease))
		n.greet()
		n.sayReset(ev)
		n.touchAll()
		n.logBusy = true
		return
	}
	if late := now - n.wakeAt; n.wakeAt != model.Never && late > model.Time(n.beatEvery()) {
		n.stalled += late
		n.wakeAt = now // counted
		if late >= model.Time(n.suspectAfter()/2) {
			n.stalledUntil = (now - n.stalled).Add(n.cfg.Timing.SuspectAfter)
		}
	}
	if ev.Kind == model.EventWake && now < n.wakeAt {
		n.wakeAt = model.Never // the timer fired too early, and is gone: ask for another one
	}
	n.now = max(n.now, now-n.stalled)
}

func (n *Node) handle(ev *model.Event) {
	switch ev.Kind {
	case model.EventMessage:
		n.receive(ev)
	case model.EventNIC:
		if n.nic = ev.Flags.Has(model.FlagOn); !n.nic {
			n.fault(pool.Part{Component: model.ComponentNIC, Node: n.cfg.ID})
		}
		n.touchAll()
	case model.EventAvoidRoute:
		if ev.Flags.Has(model.FlagLost) {
			n.noTunnel = ev.Hosts
		} else {
			n.avoidRoutes = ev.Hosts
		}
		n.touchAll()
	case model.EventUnadmitted:
		n.awaitAdmission(ev.Hosts)
	case model.EventLeaving:
		n.leave(ev.Flags.Has(model.FlagOn))
	case model.EventHeartbeatInterval:
		n.setInterval(ev.Count)
	case model.EventOutputLease:
		n.settings.OutputLease = min(max(ev.Duration, 0), n.cfg.Pair.Lease)
		n.touchAll()
	case model.EventRehomeAfter:
		n.settings.Timing.MoveCopyAfter = max(ev.Duration, 0)
		n.touchAll()
	case model.EventRebooting:
		n.settings.Rebooting = ev.Hosts
		n.touchAll()
	case model.EventToolstack:
		n.settings.ToolstackFailed = ev.Flags.Has(model.FlagError)
	case model.EventPlacement:
		n.limit(ev)
	case model.EventKept:
		n.keepCopy(ev)
	case model.EventOperator:
		n.handleCommand(&ev.Command)
	case model.EventStart:
		n.syncVMs() // what a snapshot says could have no effects before
	case model.EventPersisted:
		n.log.Persisted(ev.ID)
	case model.EventWake:
	default:
		n.vmEvent(ev)
	}
}

func (n *Node) vmEvent(ev *model.Event) {
	t := n.vm(ev.VM)
	if t == nil && ev.Kind == model.EventInstance {
		t = n.addVM(ev.VM) // the log will say what it is
	}
	if t == nil {
		return
	}
	if ev.Kind == model.EventRequest && ev.IO.Op == model.OpWrite {
		n.beforeWrite(t)
	}
	n.happened(t, t.Event(ev))
}

// timers does what is due.
func (n *Node) timers() {
	if n.now >= n.detectAt {
		n.detect()
	}
	if n.now >= n.heartbeatAt {
		n.noteLogProgress()
		n.heartbeat()
		n.discountLogWaits()
		n.govern()
		n.padLog()
	}
	if n.now >= n.log.NextWake() {
		n.log.Wake(n.now)
		n.logBusy = true
	}
	if n.now >= n.operationsDueAt() {
		n.advanceOperations()
	}
	if !n.inventoried {
		return
	}
	for i, t := range n.vms {
		at := n.due[i]
		if t.listed {
			at = t.NextWake()
		}
		if n.now >= at {
			n.happened(t, t.Wake())
		}
	}
}

// reconcile brings what the VMs have and what the pool wants together, until nothing changes.
func (n *Node) reconcile() {
	for round := 0; round < maxRounds; round++ {
		for _, t := range n.stales() {
			if !t.stale {
				continue
			}
			t.stale = false
			if !t.Reconcile() {
				n.dropped = true
				n.erase(t.Config())
			}
		}
		if !n.logBusy {
			break
		}
		n.drain()
	}
	n.sweep()
}

// maxRounds bounds how often one step can go through its own consequences. A
// single-voter log commits within the step in which something is proposed.
const maxRounds = 8

// route completes the effects of the step: it says on which record each one relies, unless all are durable, and gives each message its way.
func (n *Node) route() {
	_, durable := n.log.Records()
	for i := range n.out.List {
		e := &n.out.List[i]
		if n.dependency.newest > durable {
			e.After = max(e.After, n.dependencyOf(e))
		}
		if e.Kind != model.EffectSend {
			continue
		}
		m := &e.Message
		m.From, m.Incarnation, m.Version = n.cfg.ID, n.incarnation, model.NewestProtocol()
		if m.Kind != model.MsgHeartbeat {
			e.Link = n.peers[m.To].best()
		}
	}
}

// wake asks for the next EventWake if the instant changed.
func (n *Node) wake() {
	n.endStep()
	next := n.ownDue
	if !n.cfg.Passive {
		next = min(next, n.vmTable.nextWake())
	}
	if n.dueAt = next; next != model.Never {
		next = max(next, n.now+1) + n.stalled
	}
	if next == n.wakeAt {
		return
	}
	n.wakeAt = next
	n.out.Add(model.EffectWake, 0).At = next
}

// nextSession returns a number that no session of any incarnation of any node has had, higher than those before it. From the
// highest bits down it has the number of the incarnation, of the session in it, and of the node. Lives of two nodes may have
// the same number.
//
// More than 2^26 sessions of one incarnation, years of one a second, are carried into the number of the incarnation. If lives are
// numbered by seconds, the next incarnation is far above that.
func (n *Node) nextSession() uint64 {
	n.sessions++
	return n.incarnation<<32 + n.sessions<<6 | uint64(n.cfg.ID)
}

// token returns a number that makes the disk operations of one machine of this node unique.
func (n *Node) token() uint64 {
	n.tokens++
	return n.tokens << 40
}
