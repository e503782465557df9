package engine

import (
	"time"

	"holdfast/engine/internal/lifecycle"
	"holdfast/engine/model"
)

// forwardedCommand is a command that another host has to carry out, such as the one that runs the VM.
//
//	caller ──order──► this member ══MsgCommand══► target      repeated until the target answers or restarts
//	caller ◄─notice── this member ◄═MsgAnswer══ target      repeated for each MsgCommand
//
// The target carries it out once, however often the message arrives: see receipt.
type forwardedCommand struct {
	operation
	command   model.Command
	blockedBy obstacle // why it was last unable to proceed
	// unanswered says that an attempt ended without an answer. It may still take effect, so running out of time is no refusal.
	unanswered bool

	target      model.NodeID // NoNode while the command waits
	incarnation uint64       // of the target
	number      uint64       // a new one for each attempt
	progressAt  model.Time   // when the target last reported that the move is under way
}

// answerGrace is the least time that the target's answer may take after the deadline, or after the last report of progress.
const answerGrace = 2 * time.Second

var (
	noAnswer   = obstacle{Code: model.CodeNoAnswer, Why: "the host that must carry it out does not answer"}
	unreported = obstacle{Code: model.CodeOutcomeUnknown, Why: "the host that was to carry it out has not reported the outcome; check the status, and try again if necessary"}
)

// stepForwarded takes the next step of a forwarded command.
func (n *Node) stepForwarded(c *forwardedCommand) (lifecycle.State, obstacle) {
	if c.target == model.NoNode {
		return n.forwardWhenReady(c)
	}
	to, _ := n.destination(&c.command)
	targetChanged := to != c.target || n.peers[c.target].incarnation != c.incarnation
	// A forced start may lose data, so only an operator repeats it.
	attemptEnded := targetChanged && c.command.Kind != model.CommandForceStart
	// A pause that is too short to be a failure must not end the wait either.
	grace := max(answerGrace, n.cfg.Timing.SuspectAfter)
	switch {
	case attemptEnded && n.tookEffect(c):
		return lifecycle.Finished, none
	case attemptEnded:
		c.target, c.unanswered = model.NoNode, true
		return n.forwardWhenReady(c)
	case n.now >= max(c.Deadline, c.progressAt).Add(grace):
		return lifecycle.Finished, unreported
	}
	n.sendCommand(c)
	return lifecycle.InFlight, none
}

// forwardWhenReady sends a waiting command to its current destination, if that can take it.
func (n *Node) forwardWhenReady(c *forwardedCommand) (lifecycle.State, obstacle) {
	to, reason := n.destination(&c.command)
	p := &n.peers[to&model.MaxNode]
	switch {
	case reason != none && n.informed():
		return lifecycle.Finished, reason
	case reason != none: // this member may only be behind
		c.blockedBy = reason
	case to == n.cfg.ID:
		return n.dispatch(&c.command, n.newOperation(c.caller, c.Deadline))
	case p.id == model.NoNode || p.suspected || p.incarnation == 0:
		c.blockedBy = noAnswer
	case !c.Expired(n.now):
		n.lastForwarded++
		c.target, c.incarnation, c.number = to, p.incarnation, n.lastForwarded
		n.sendCommand(c)
		return lifecycle.InFlight, none
	}
	if c.unanswered || c.blockedBy == none {
		return lifecycle.Waiting, unreported
	}
	return lifecycle.Waiting, c.blockedBy
}

// tookEffect reports whether the VM's configuration shows that the target carried the command out, although its answer never came.
func (n *Node) tookEffect(c *forwardedCommand) bool {
	cfg := n.pool.VM(c.command.VM)
	switch c.command.Kind {
	case model.CommandMigrate, model.CommandHandOver:
		return cfg.Primary != c.target
	case model.CommandReplaceHome:
		return cfg.Homes.Has(c.command.Homes.First())
	case model.CommandFailOver:
		return cfg.Primary == c.target
	case model.CommandFailBack:
		return cfg.Gen != 0 && cfg.Former.Empty()
	}
	return false
}

// informed reports whether this member can take its view of the pool to be current.
func (n *Node) informed() bool { return n.member() && n.decidable() && !n.log.Amnesia() }

// sendCommand encodes a command as model.MsgCommand describes. Members share no clock, so the deadline travels as the remaining time.
func (n *Node) sendCommand(c *forwardedCommand) {
	o := &c.command
	m := n.out.Send(model.MsgCommand, c.target, o.VM)
	m.ID, m.Seq, m.Count = c.number, model.Seq(c.incarnation), uint32(o.Kind)
	m.Subject, m.Hears, m.Epoch, m.Gen = o.Node, o.Homes, model.Epoch(o.Level), o.Expect
	m.Links, m.Session = uint8(o.Move), uint64(max(c.Deadline.Sub(n.now), 0)/time.Millisecond)
}

// receiveAnswer handles a target's MsgAnswer.
func (n *Node) receiveAnswer(m *model.Message) {
	c := find(n.forwarded, func(c *forwardedCommand) bool { return c.target == m.From && c.number == m.ID })
	outcome := obstacle{Code: model.Code(m.Count), Why: string(m.Data)}
	switch {
	case c == nil || uint64(m.Seq) != n.incarnation: // a duplicate, or the answer to an earlier attempt
	case m.Flags.Has(model.FlagOn):
		c.progressAt = n.now
	case outcome == wrongHost && !c.Expired(n.now):
		// One of the two members is behind in the log, and needs a moment to catch up.
		c.target, c.blockedBy = model.NoNode, outcome
		c.retryAt = n.now.Add(n.cfg.Timing.ProposeEvery)
	default:
		n.forwarded.finish(n, c, outcome)
	}
}
