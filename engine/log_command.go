package engine

import (
	"slices"
	"time"

	"holdfast/engine/internal/lifecycle"
	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// logCommand is a command that the control log decides: an operator's, or the fault of a component that is never put back into service.
// This file proposes it, and log_outcome.go handles the decision.
//
// A member has one in flight at a time, under a sequence number that the log accepts once. So its commands are decided in the order in
// which they were proposed, and a duplicate that arrives late changes nothing.
type logCommand struct {
	operation
	change   pool.Change // what the caller wants
	proposal pool.Change // cmd as it was proposed; zero while the command waits

	trimBy model.Time // see vm.VM.Trimmed

	pinned          bool // it applies only to the generation in cmd.Expect
	regrows         bool // it repeats a growth that an override undid, which needs no running guest
	consentOnly     bool // see model.Command.ConsentOnly
	timeoutReported bool // the caller knows that the deadline passed; the command may still commit
}

var (
	noQuorum  = obstacle{Code: model.CodeNoQuorum, Why: "the pool has no quorum; restore the connection to another member, and try again"}
	noMember  = obstacle{Code: model.CodeNoMember, Why: "this member does not belong to the pool; run the command on one that does"}
	mayCommit = obstacle{Code: model.CodeNoQuorum, Why: "it was proposed before quorum was lost, and may still be carried out; the outcome is reported when quorum returns"}
)

func (c *logCommand) inFlight() bool { return c.proposal.Kind != 0 }

// needsPlacement reports whether the command creates a VM and leaves the choice of its hosts to this member.
func (c *logCommand) needsPlacement() bool {
	return c.change.Kind == pool.KindCreate && c.change.Homes == 0
}

// conflictsWith reports whether both commands change one VM's level, or both its recovery copy. The later one must not overtake the other.
func (c *logCommand) conflictsWith(other *logCommand) bool {
	level := c.change.Kind == pool.KindLevel && other.change.Kind == pool.KindLevel
	recovery := c.change.Kind.Recovery() && other.change.Kind.Recovery()
	return (level || recovery) && c.change.VM == other.change.VM
}

// submit queues a command. It replaces the waiting commands whose effect it would only undo.
func (n *Node) submit(c *logCommand) {
	for _, earlier := range slices.Clone(n.logCommands) {
		removesCopy := c.change.Kind == pool.KindRemoveRecovery && earlier.change.Kind == pool.KindAddRecovery
		undoes := c.conflictsWith(earlier) && (c.change.Kind == pool.KindLevel || removesCopy)
		if undoes && !earlier.inFlight() {
			n.logCommands.finish(n, earlier, obstacle{Code: model.CodeReplaced, Why: "a later operation has replaced it"})
		}
	}
	n.logCommands = append(n.logCommands, c)
	n.advanceLogCommands()
}

// advanceLogCommands takes the steps that are due, and proposes at most one command.
func (n *Node) advanceLogCommands() {
	busy := slices.ContainsFunc(n.logCommands, (*logCommand).inFlight)
	n.logCommands.advance(n, func(c *logCommand) (lifecycle.State, obstacle) {
		switch {
		case c.inFlight():
			return n.proposeAgain(c)
		case busy:
			return lifecycle.Waiting, vm.Undecided
		}
		state, reason := n.proposeWhenReady(c)
		busy = c.inFlight()
		return state, reason
	})
}

// proposeWhenReady takes the step of a waiting command whose turn it is.
func (n *Node) proposeWhenReady(c *logCommand) (lifecycle.State, obstacle) {
	switch reason := n.waitsFor(c); {
	case reason != none:
		return lifecycle.Waiting, reason
	case c.Expired(n.now):
		return lifecycle.Finished, vm.Undecided
	case c.consentOnly:
		return lifecycle.Finished, obstacle{Code: model.CodeInvalid, Why: "the pool has quorum again, and the copy on this host cannot be used"}
	}
	change, reason := n.buildProposal(c)
	if reason != none {
		return lifecycle.Finished, reason
	}
	if !n.propose(&change) {
		return lifecycle.Waiting, noQuorum
	}
	if changesVM(change.Kind) && !change.Kind.Recovery() {
		notice := n.out.Notify(model.NoticeProposed, change.VM, change.Node)
		notice.Gen, notice.Detail = change.Expect, change.Kind.String()
	}
	c.proposal = change
	return lifecycle.InFlight, none
}

// proposeAgain repeats a proposal, which may have been lost with a leader. After the deadline it proposes an empty entry with the same
// sequence number instead. The log accepts whichever of the two comes first, and so settles the outcome.
func (n *Node) proposeAgain(c *logCommand) (lifecycle.State, obstacle) {
	change := c.proposal
	if c.Expired(n.now) {
		if change.CommandNumber() == 0 { // older formats have no sequence number, and cannot be withdrawn
			return lifecycle.Finished, vm.OutcomeUnknown
		}
		change = change.Void()
	}
	// A member that forwarded the command watches the deadline itself.
	reportsTimeout := c.caller.remote == nil && !c.timeoutReported
	if n.decidable() {
		n.propose(&change)
	} else if c.Expired(n.now) && reportsTimeout {
		c.timeoutReported = true
		n.notifyCaller(c.caller, model.NoticeWaits, mayCommit)
	}
	return lifecycle.InFlight, none
}

// exposedGrace is how long a change of a recovery copy waits for an exposed VM to be protected. That often takes only a moment, and a
// new generation would undo its last steps.
const exposedGrace = 2 * time.Second

// waitsFor returns what keeps a command from being proposed now, and may go away by itself.
func (n *Node) waitsFor(c *logCommand) obstacle {
	change, cfg := c.change, n.pool.VM(c.change.VM)
	change.Expect = cfg.Gen
	earlier := n.logCommands[:slices.Index(n.logCommands, c)]
	growsRunningVM := change.Kind == pool.KindGrow && !cfg.Off && !c.regrows
	switch {
	case !n.member():
		return noMember
	case !n.decidable():
		return noQuorum
	case slices.ContainsFunc(earlier, c.conflictsWith):
		return obstacle{Code: model.CodeBusy, Why: "an earlier operation on the VM is pending; try again"}
	case change.Kind == pool.KindLevel, growsRunningVM:
		// Both may leave this host with the only copy in sync. A command that the log would refuse need not wait for that.
		if _, err := n.pool.Check(change); err == nil {
			return n.readyToBeAlone(c)
		}
	case change.Kind.Recovery():
		change.Relaxed = n.pool.NeedsRelaxed(&change) && !c.InGracePeriod(n.now, exposedGrace)
		if _, err := n.pool.Check(change); isAny(err, pool.ErrUnknownVM, pool.ErrExposed) && !n.inEffect(&change) {
			return vm.Because(err)
		}
	}
	return none
}

// trimPoll is how often a command looks whether the trim for which it waits has ended.
const trimPoll = 10 * time.Millisecond

// readyToBeAlone returns what keeps the VM of a command from going on with the copy here alone.
func (n *Node) readyToBeAlone(c *logCommand) obstacle {
	t := n.vm(c.change.VM)
	if !t.CanBeAlone() {
		return obstacle{Code: model.CodeNotProtected, Why: "the VM does not run on a copy of its own that is in sync; wait until it does"}
	}
	dropsCopy := c.change.Kind == pool.KindLevel && (t.Config().Level == model.LevelFT || c.change.Level == model.LevelNone)
	if n.list(t); dropsCopy && !t.Trimmed(&c.trimBy) {
		c.retryAt = n.now.Add(trimPoll)
		return obstacle{Code: model.CodeBusy, Why: "the VM's disks are being flushed; try again"}
	}
	return none
}

// buildProposal completes a command from the pool's current state.
func (n *Node) buildProposal(c *logCommand) (pool.Change, obstacle) {
	change, cfg := c.change, n.pool.VM(c.change.VM)
	if c.needsPlacement() {
		if reason := n.chooseHomes(&change); reason != none {
			return change, reason
		}
	}
	if (changesVM(change.Kind) || change.Kind == pool.KindForget) && !c.pinned {
		change.Expect = cfg.Gen // the operator wants the result, whatever has happened to the VM meanwhile
	}
	if change.Kind == pool.KindLevel {
		change.KeepCopy = cfg.CanKeepCopy(change.Level)
	}
	change.Relaxed = n.pool.NeedsRelaxed(&change)
	// The log then refuses the command if a name or device that it acquires belongs to another VM by that time.
	change.Exclusive = len(n.pool.Acquired(&change)) > 0
	n.lastProposed++
	if change.Kind.Numbered() {
		change.Expect = model.Gen(n.lastProposed)
	} else {
		change.Command = n.lastProposed
	}
	return change, none
}

// changesVM reports whether commands of a kind give an existing VM its next generation.
func changesVM(kind pool.Kind) bool { return kind.ForVM() && kind != pool.KindCreate }

// chooseHomes fills in the hosts of a new VM, or returns why there are none.
func (n *Node) chooseHomes(change *pool.Change) obstacle {
	if change.Node != model.NoNode && !n.pool.Members().Staying().Has(change.Node) {
		return obstacle{Code: model.CodeUnavailable, Why: "the VM's home must be a host of the pool that stays"}
	}
	if n.pool.Members().Maintenance.Has(change.Node) {
		return vm.Because(pool.ErrMaintenance)
	}
	primary, second, err := n.pool.Place(policy.Request{VM: change.VM, Level: change.Level, Primary: change.Node, Among: n.able()})
	if err != nil {
		return vm.Because(err)
	}
	change.Node, change.Homes = primary, model.Nodes(primary, second)
	return none
}
