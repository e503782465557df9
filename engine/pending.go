package engine

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// pendingOrder is what the log has to decide for this member: an operator's order, or the fault of a component that is never put back.
//
//	        the log can be asked              its answer
//	waits ───────────────────────► asked ──────────────────► done, denied
//	  │  ▲                           │ │
//	  │  └───────────────────────────┘ └ its time is over: withdrawn, unless the log was faster
//	  │    somebody was first
//	  └ its time is over: denied
//
// One at a time is asked for, under a number that the log decides once. So orders are decided in the order in which they were given, each
// has an answer, and whatever copies of it come late change nothing.
type pendingOrder struct {
	cmd   pool.Command // what was ordered
	sent  pool.Command // what the log is asked for; Kind 0: nothing
	from  asker
	until model.Time // when its time is over; Never for a fault
	at    model.Time // when to look at it again
	given model.Time // when this member took it
	fixed bool       // it is for the generation that it names, and no other
	// regrows: it is an OrderGrow with Regrow for a VM without a guest.
	regrows bool
	late    bool // that its time is over, and it may still be decided, was said

	consentOnly bool // see model.Order
}

// orderBook is what a node keeps about orders.
type orderBook struct {
	orders     []pendingOrder
	lastOrder  uint64 // the number of this life's newest order that the log was asked for
	overrides  []waitingOverride
	errands    []errand
	lastErrand uint64
	taken      []taken
	past       map[model.VMID]model.Gen // the forgotten VMs that this life has let go, with their last generation
}

func (o *pendingOrder) asked() bool { return o.sent.Kind != 0 }

// over reports whether the time of an order is over.
func (o *pendingOrder) over(now model.Time) bool {
	return now >= o.until
}

// precedes reports whether cmd, given after o, waits as long as o does: both are about the VM's level, or about its recovery copy.
func (o *pendingOrder) precedes(cmd *pool.Command) bool {
	level := o.cmd.Kind == pool.KindLevel && cmd.Kind == pool.KindLevel
	recovery := o.cmd.Kind.Recovery() && cmd.Kind.Recovery()
	return (level || recovery) && o.cmd.VM == cmd.VM
}

// keepOrder has the log decide an order.
func (n *Node) keepOrder(o pendingOrder) {
	o.at, o.given = n.now, n.now
	n.replace(&o.cmd)
	n.orders = append(n.orders, o)
	n.pushPending()
}

// replace denies waiting orders that cmd makes pointless: another level of the same VM, and a recovery copy that is to
// be removed.
func (n *Node) replace(cmd *pool.Command) {
	for i := 0; i < len(n.orders); i++ {
		o := n.orders[i]
		if !o.asked() && o.precedes(cmd) && (cmd.Kind == pool.KindLevel || cmd.Kind == pool.KindRemoveRecovery && o.cmd.Kind == pool.KindAddRecovery) {
			n.orders = slices.Delete(n.orders, i, i+1)
			i--
			n.deny(&o.from, replaced)
		}
	}
}

// pushOrders does the next step of what was ordered and is due.
func (n *Node) pushOrders() {
	n.pushOverrides()
	n.pushPending()
	n.runErrands()
}

// pushPending does the next step of the orders that the log decides, and denies those that cannot be carried out or whose time is over.
func (n *Node) pushPending() {
	busy := slices.ContainsFunc(n.orders, func(o pendingOrder) bool { return o.asked() })
	kept := n.orders[:0]
	for _, o := range n.orders {
		if n.now >= o.at {
			o.at = n.now.Add(n.cfg.Timing.ProposeEvery)
			if in, final := n.push(&o, kept, busy); in != (obstacle{}) && (final || o.over(n.now)) {
				n.deny(&o.from, in)
				continue
			}
			busy = busy || o.asked()
		}
		kept = append(kept, o)
	}
	n.orders = kept
}

// push does the next step of an order. It returns what is in its way, and whether that is so for good. before are the
// orders given before it. busy says that the log is just asked for one of them.
func (n *Node) push(o *pendingOrder, before []pendingOrder, busy bool) (in obstacle, final bool) {
	switch {
	case o.asked():
		return n.askAgain(o)
	case busy:
		return vm.Undecided, false
	}
	if in = n.inTheWay(o, before); in == (obstacle{}) && o.over(n.now) {
		return vm.Undecided, true
	}
	if in != (obstacle{}) {
		return in, false
	}
	if o.consentOnly {
		return obstacle{Code: model.CodeInvalid, Why: "the pool has quorum again, and the copy on this host cannot be used"}, true
	}
	return n.ask(o)
}

// inTheWay returns why the log cannot be asked for an order now.
func (n *Node) inTheWay(order *pendingOrder, before []pendingOrder) obstacle {
	switch cmd := &order.cmd; {
	case !n.member():
		return noMember
	case !n.decidable():
		return noMajority
	case slices.ContainsFunc(before, func(o pendingOrder) bool { return o.precedes(cmd) }), n.awaitsVersions(order):
		return inTurn
	case cmd.Kind == pool.KindLevel || cmd.Kind == pool.KindGrow && !n.pool.VM(cmd.VM).Off && !order.regrows:
		now := *cmd
		now.Expect = n.pool.VM(cmd.VM).Gen
		if _, err := n.pool.Check(now); err == nil && !n.vm(cmd.VM).CanBeAlone() {
			return notAlone
		}
	case cmd.Kind.Recovery():
		now := *cmd
		now.Expect = n.pool.VM(cmd.VM).Gen
		now.Relaxed = n.pool.NeedsRelaxed(cmd) && !n.awaitsProtection(order)
		if _, err := n.pool.Check(now); isAny(err, pool.ErrUnknownVM, pool.ErrExposed) && !n.agreed(cmd) {
			return vm.Because(err)
		}
	}
	return obstacle{}
}

// exposedPatience is how long a change of a recovery copy waits for an exposed VM to be protected. That often takes only a
// moment, and a new generation would make the last steps of it void.
const exposedPatience = 2 * time.Second

// awaitsProtection reports whether an order about a recovery copy is still in that time.
func (n *Node) awaitsProtection(o *pendingOrder) bool {
	return n.now < o.given.Add(min(exposedPatience, o.until.Sub(o.given)/2))
}

// relax makes a command one of format 8 if it needs that, and returns why it must not be one.
func (n *Node) relax(cmd *pool.Command) obstacle {
	if cmd.Relaxed = n.pool.NeedsRelaxed(cmd); cmd.Relaxed {
		if reason := n.tooOld(model.Protocol8); reason != "" {
			return obstacle{Code: model.CodeOldMember, Why: reason}
		}
	}
	return obstacle{}
}

// ask asks the log for an order for the first time. One about a VM is for whatever generation it has by now: the operator wants the outcome.
func (n *Node) ask(o *pendingOrder) (in obstacle, final bool) {
	cmd := o.cmd
	if cmd.Kind == pool.KindCreate && cmd.Homes == 0 {
		if in = n.placeOrder(&cmd); in != (obstacle{}) {
			return in, true
		}
	}
	if (cmd.Kind.ForVM() && cmd.Kind != pool.KindCreate || cmd.Kind == pool.KindForget) && !o.fixed {
		cmd.Expect = n.pool.VM(cmd.VM).Gen
	}
	cmd.KeepCopy = cmd.Kind == pool.KindLevel && n.pool.VM(cmd.VM).CanKeepCopy(cmd.Level) && n.allSpeak(model.Protocol7)
	if in = n.relax(&cmd); in != (obstacle{}) {
		if !n.agreed(&cmd) {
			return in, true
		}
		cmd.Relaxed = false // the log refuses it either way, and it counts as done
	}
	if in = n.makeExclusive(&cmd); in != (obstacle{}) {
		return in, true
	}
	n.lastOrder++
	if cmd.Kind.Numbered() {
		cmd.Expect = model.Gen(n.lastOrder)
	} else if max(cmd.Format(), n.pool.Format()) >= model.Protocol3 && n.tooOld(model.Protocol3) == "" {
		cmd.Order = n.lastOrder // the pool uses what came with that version anyhow
	}
	if !n.propose(&cmd) {
		return noMajority, false
	}
	if cmd.Kind.ForVM() && cmd.Kind != pool.KindCreate && !cmd.Kind.Recovery() {
		notice := n.out.Notify(model.NoticeProposed, cmd.VM, cmd.Node)
		notice.Gen, notice.Detail = cmd.Expect, cmd.Kind.String()
	}
	o.sent = cmd
	return obstacle{}, false
}

// allSpeak reports whether every member spoke a protocol when it was heard last. Unlike tooOld it minds those that are away: an order that an
// older format can carry out as well must not shut them out.
func (n *Node) allSpeak(protocol uint8) bool {
	for rest := n.pool.Members().All().Without(n.cfg.ID); !rest.Empty(); rest = rest.Without(rest.First()) {
		if n.peers[rest.First()].protocol < protocol {
			return false
		}
	}
	return n.tooOld(protocol) == ""
}

// askAgain repeats what the log was asked for and has not answered. When the order's time is over, it is withdrawn instead. Without a
// majority nobody can say which of both the log will find first.
func (n *Node) askAgain(o *pendingOrder) (in obstacle, final bool) {
	cmd := o.sent
	over := o.over(n.now)
	if over {
		if cmd.OrderNumber() == 0 {
			return vm.OutcomeUnknown, true
		}
		cmd = cmd.Void()
	}
	if n.decidable() {
		n.propose(&cmd)
	} else if over && !o.late {
		o.late = true
		n.sayWaits(&o.from)
	}
	return obstacle{}, false
}

// answered takes what the log decided about something that this life of this node asked for.
func (n *Node) answered(cmd *pool.Command, refused error) {
	i := slices.IndexFunc(n.orders, func(o pendingOrder) bool { return o.isAnswer(cmd) })
	if i < 0 {
		n.sayRefused(cmd, refused)
		return
	}
	o := n.orders[i]
	withdrawn, so := *cmd != o.sent, refused == nil || n.agreed(&o.sent)
	if !withdrawn && !so && (o.goesOn(refused) || !o.fixed && !o.sent.Relaxed && n.pool.NeedsRelaxed(&o.sent)) {
		n.orders[i].sent, n.orders[i].at = pool.Command{}, n.now
		return
	}
	n.orders = slices.Delete(n.orders, i, i+1)
	switch {
	case o.cmd.Kind == pool.KindFault:
	case so:
		n.done(&o.from)
	case withdrawn:
		n.deny(&o.from, vm.Undecided)
	default:
		n.deny(&o.from, vm.Because(refused))
	}
}

// isAnswer reports whether the log decided the order with cmd.
func (o *pendingOrder) isAnswer(cmd *pool.Command) bool {
	if number := o.sent.OrderNumber(); number != 0 {
		return cmd.OrderNumber() == number
	}
	return o.asked() && *cmd == o.sent
}

// goesOn reports whether to ask again for an order that the log refused, as things are by now. That is so if the VM's
// generation moved, or if others were faster where this node chose the homes.
func (o *pendingOrder) goesOn(refused error) bool {
	if o.cmd.Kind == pool.KindCreate && o.cmd.Homes == 0 {
		return isAny(refused, policy.ErrNoPlace, pool.ErrMaintenance, pool.ErrLeaving, pool.ErrHomes) && !isAny(refused, pool.ErrExists)
	}
	return !o.fixed && isAny(refused, pool.ErrStale) || o.cmd.Kind.Recovery() && isAny(refused, pool.ErrExposed)
}

// sayRefused tells people that the log refused what this node asked for by itself, unless it has got it already.
func (n *Node) sayRefused(cmd *pool.Command, refused error) {
	switch t := n.vm(cmd.VM); {
	case refused == nil || cmd.OrderNumber() != 0: // a copy of an order that has its answer
		return
	case cmd.Kind == pool.KindOverride:
	case !cmd.Kind.ForVM() || t == nil || cmd.Expect <= t.Won():
		return
	case cmd.Kind == pool.KindCreate || cmd.Kind == pool.KindLevel || cmd.Kind == pool.KindGrow || cmd.Kind == pool.KindOff || cmd.Kind == pool.KindAddRecovery || cmd.Kind == pool.KindRemoveRecovery:
		return
	}
	notice := n.out.Notify(model.NoticeRefused, cmd.VM, n.cfg.ID)
	if notice.Detail = refused.Error(); cmd.Kind.ForVM() {
		notice.Gen = cmd.Expect
	}
}

// learned finds out what became of the order that the log was asked for, when this member has what was decided by a snapshot only.
func (n *Node) learned() {
	i := slices.IndexFunc(n.orders, func(o pendingOrder) bool { return o.asked() })
	if i < 0 {
		return
	}
	o := n.orders[i]
	cfg := n.pool.VM(o.sent.VM)
	decided := o.sent.Kind.ForVM() && cfg.Gen > o.sent.Expect
	if o.sent.OrderNumber() != 0 {
		decided = n.pool.Decided(&o.sent)
	}
	if !decided {
		return
	}
	n.orders = slices.Delete(n.orders, i, i+1)
	own := cfg.Cause == o.sent.Kind && cfg.By == n.cfg.ID && cfg.Incarnation == n.incarnation
	switch {
	case o.cmd.Kind == pool.KindFault:
	case own || n.agreed(&o.sent):
		n.done(&o.from)
	default:
		n.deny(&o.from, vm.OutcomeUnknown)
	}
}

// dropFaults drops the faults that would take a part out of service that is out of service already, whoever asked for
// it. An operator may clear the part in the same step, and nobody must take it out once more. What came after an
// undecided clear stays.
func (n *Node) dropFaults(part pool.Part) {
	if !n.pool.Retired(part) {
		return
	}
	cleared := false
	n.orders = slices.DeleteFunc(n.orders, func(o pendingOrder) bool {
		cleared = cleared || o.cmd.Kind == pool.KindClear
		return !cleared && o.cmd.Kind == pool.KindFault && o.cmd.Part() == part
	})
}

// giveUpOrders denies the orders, because this member does not belong to the pool any more: from here on the log carries out none of them.
func (n *Node) giveUpOrders() {
	orders := n.orders
	n.orders = nil
	for i := range orders {
		switch o := &orders[i]; {
		case o.cmd.Kind == pool.KindFault:
		case o.asked() && o.sent.OrderNumber() == 0:
			n.deny(&o.from, vm.OutcomeUnknown)
		default:
			n.deny(&o.from, noMember)
		}
	}
}

// heardAgain withdraws the count of a host's loss when the host is heard again. It does so if the count is undecided
// and would take the host out of service. Nobody else may have lost it.
func (n *Node) heardAgain(id model.NodeID) {
	if n.ruleOf(hostPart(id)).Mode == model.RepairNever {
		n.peers[id].loss.owed = false
	}
	n.orders = slices.DeleteFunc(n.orders, func(o pendingOrder) bool { return o.cmd.Kind == pool.KindFault && o.cmd.Part() == hostPart(id) })
}

// ordersAt returns when pushOrders has something to do.
func (n *Node) ordersAt() model.Time {
	at := min(n.errandsAt(), n.overridesAt())
	for i := range n.orders {
		at = min(at, n.orders[i].at)
	}
	return at
}

// resumeOrders lets the orders go on that wait for a decision: there was one.
func (n *Node) resumeOrders() {
	for i := range n.orders {
		if o := &n.orders[i]; !o.asked() {
			o.at = n.now
		}
	}
}

// agreed reports whether what an order asks for is so already, as far as this member knows.
func (n *Node) agreed(cmd *pool.Command) bool {
	cfg, members := n.pool.VM(cmd.VM), n.pool.Members()
	switch cmd.Kind {
	case pool.KindPolicy:
		return n.pool.Rules().Stated(cmd.Node, cmd.VM, cmd.Policy)
	case pool.KindClear:
		return !n.pool.Troubled()
	case pool.KindRepair:
		return n.pool.Health(cmd.Part()).Rule == cmd.Repair
	case pool.KindLevel:
		return cfg.Gen != 0 && cfg.Level == cmd.Level
	case pool.KindGrow:
		return cfg.Gen != 0 && cfg.Disk == cmd.Disk
	case pool.KindMaintain:
		return members.Hosts.Has(cmd.Node) && members.Maintenance.Has(cmd.Node) != cmd.Override
	case pool.KindJoin:
		return members.Staying().Has(cmd.Node)
	case pool.KindLeave:
		return members.Leaving.Has(cmd.Node)
	case pool.KindWitness:
		return !cmd.Override && members.Witness == cmd.Node
	case pool.KindAddRecovery:
		return cfg.Recovery == cmd.Node && cfg.TargetMS == cmd.TargetMS
	case pool.KindRemoveRecovery:
		return cfg.Gen != 0 && cfg.Recovery == model.NoNode
	case pool.KindOff, pool.KindOn:
		written := cmd.Data == "" || n.pool.Document(cmd.DocumentKey()).Data == cmd.Data
		return cfg.Gen != 0 && cfg.Off == (cmd.Kind == pool.KindOff) && written
	case pool.KindDocument, pool.KindDocuments:
		writes := cmd.Writes()
		return len(writes) > 0 && !slices.ContainsFunc(writes, func(w pool.Command) bool { return n.pool.Document(w.DocumentKey()).Data != w.Data })
	}
	return false
}

// placeOrder chooses homes for a creation that left them open, or returns why there are none.
func (n *Node) placeOrder(cmd *pool.Command) obstacle {
	if cmd.Node != model.NoNode && !n.pool.Members().Staying().Has(cmd.Node) {
		return obstacle{Code: model.CodeUnavailable, Why: "the VM's home must be a host of the pool that stays"}
	}
	if n.pool.Members().Maintenance.Has(cmd.Node) {
		return vm.Because(pool.ErrMaintenance)
	}
	primary, second, err := n.pool.Place(policy.Request{VM: cmd.VM, Level: cmd.Level, Primary: cmd.Node, Among: n.able()})
	if err != nil {
		return vm.Because(err)
	}
	cmd.Node, cmd.Homes = primary, model.Nodes(primary, second)
	return obstacle{}
}
