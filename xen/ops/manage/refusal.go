package manage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/placement"
)

// codeName is how scripts see one of the engine's codes: NO_MAJORITY.
func codeName(code model.Code) string { return refusal.Of(code).Code }

// answerError ends an operation early, with a complete answer. Nearly always that is a refusal.
type answerError struct{ answer *v1.DoResponse }

func (e answerError) Error() string { return e.answer.Text }

// refuse returns a refusal. next is the command that helps, if there is one.
func refuse(code model.Code, text, next string) answerError {
	return refuseAs(refusal.Of(code), text, next)
}

func refuseAs(kind *refusal.Kind, text, next string) answerError {
	return answerError{&v1.DoResponse{State: v1.DoResponse_REFUSED, Code: kind.Code, Text: text, Next: next}}
}

// about sets the subject of a refusal, where that is not simply what its command names. Either may be "".
func (e answerError) about(vm, member string) answerError {
	e.answer.Vm, e.answer.Member = vm, member
	return e
}

// permanent says that waiting would not help, although other refusals with the same code end by themselves.
func (e answerError) permanent() answerError {
	e.answer.Permanent = true
	return e
}

// isTemporary reports whether an answer is a refusal that may end by itself.
func isTemporary(answer *v1.DoResponse) bool {
	return answer.State == v1.DoResponse_REFUSED && refusal.IsTemporary(answer.Code) && !answer.Permanent
}

// refusalOf returns the refusal for a conflict with something that is under way, or nil if there is none.
func refusalOf(c *activity.Conflict) error {
	if c == nil {
		return nil
	}
	refused := refuseAs(c.Kind, c.Text, c.Next)
	if c.Phase == activity.Leaving { // unlike maintenance, which may end with a reboot
		return refused.permanent()
	}
	return refused
}

// withSubject completes the subject of a refusal from its command. It returns any other answer, and nil, as it is.
func withSubject(r request, answer *v1.DoResponse) *v1.DoResponse {
	if answer.GetState() != v1.DoResponse_REFUSED || r.field() == nil {
		return answer
	}
	answer = proto.CloneOf(answer) // an operation keeps the original
	answer.Vm = cmp.Or(answer.Vm, r.argument("vm"))
	answer.Member = cmp.Or(answer.Member, r.argument("member"), r.argument("on"))
	return answer
}

// usualNext returns the command that the catalogue suggests for a code.
func usualNext(code model.Code, vm string) string {
	words := strings.Fields(cmp.Or(refusal.Of(code).Next, "status"))
	if i := slices.Index(words, "{vm}"); i >= 0 {
		words[i] = vm
	}
	return api.Command(words...)
}

// incomplete returns the answer for an operation that has had an effect, but not the one that was asked for.
func incomplete(p *plan, why string) *v1.DoResponse {
	return &v1.DoResponse{
		State: v1.DoResponse_NOT_KNOWN, Code: codeName(model.CodeFailed), Next: p.command,
		Text: "The operation was started, but not completed. " + why,
	}
}

// invalid refuses a command because of an error in what it asks for.
func (m *core) invalid(err error) error {
	return refuse(model.CodeInvalid, events.Sentence(m.node, err.Error()), "")
}

// answerOf returns the answer for an error of a planner or a step. Any but an answerError is a failure.
func (m *core) answerOf(err error) *v1.DoResponse {
	e, ok := errors.AsType[answerError](err)
	if !ok {
		return refuse(model.CodeFailed, events.Sentence(m.node, err.Error()), "").answer
	}
	if code := e.answer.Code; (code == codeName(model.CodeUnknownVM) || code == codeName(model.CodeUnknownMember)) && m.catchingUp() {
		text := m.node.SelfName() + " has not caught up with the pool's log, so it may not know that name yet. Try again, or ask another member."
		return refuse(model.CodeUnavailable, text, "holdfast status").answer
	}
	return e.answer
}

// catchingUp reports whether this member may lack much of the pool's log. One that has just joined does not find itself in it.
func (m *core) catchingUp() bool {
	return !m.node.CanVote() || !m.node.Pool().Members().All().Has(m.node.Self())
}

// explain says why the engine refuses a plan's command, and which command helps. why is the engine's own reason.
func (m *core) explain(p *plan, code model.Code, why string) error {
	if p.explain != nil {
		if err := p.explain(code, why); err != nil {
			return err
		}
	}
	n, c := m.node, m.node.Pool().VM(p.engineCommand.VM)
	text, next, retry := events.Sentence(n, why), usualNext(code, p.vm), p.command+" --when-ready"
	vm, member := p.vm, p.member
	switch code {
	case model.CodeUnknownMember:
		if p.engineCommand.Node != model.NoNode && p.engineCommand.Node == n.Pool().Members().Witness {
			text = p.member + " is the witness and runs no VMs."
		}
	case model.CodeTooLarge:
		if p.engineCommand.Kind == model.CommandLeave {
			text = fmt.Sprintf("Without %s the pool would have only one host and could not protect any VM. Add another host first.", p.member)
			next = "holdfast invite host NAME"
		}
	case model.CodeNoQuorum:
		text = n.SelfName() + " has no quorum, so nothing can be changed."
	case model.CodeOutcomeUnknown:
		return answerError{&v1.DoResponse{
			State: v1.DoResponse_NOT_KNOWN, Code: codeName(code), Next: next,
			Text: "The outcome is unknown: the operation may have been carried out. Check before you repeat it.",
		}}
	case model.CodeFailed:
		if p.engineCommand.Kind == model.CommandFailBack || p.engineCommand.Kind == model.CommandMigrate { // the guest was stopped for it
			return answerError{incomplete(p, text)}
		}
	case model.CodeNoMember:
		text = n.SelfName() + " has not joined a pool yet, or has left it."
	case model.CodePolicy:
		return m.noPlace(p.engineCommand.VM, events.WithoutProposal(why), placement.Proposal{VM: p.engineCommand.VM, Name: p.vm})
	case model.CodeChanged:
		if p.policies != nil {
			return refuse(code, "The policies have changed in the meantime. Repeat the command.", p.command)
		}
		text = p.vm + " has changed in the meantime. Check its status and try again."
	case model.CodeNoAnswer:
		if p.engineCommand.Kind == model.CommandReplaceHome { // it depends on the new host as well, and the engine says which one is silent
			next = retry
		} else {
			member = n.MemberName(c.Primary)
			text = member + " has to carry out the operation, and does not respond."
		}
	case model.CodeNotHere:
		text, next = p.vm+" is not running, or is moving to another host.", retry
	case model.CodeOtherHomeNotReady, model.CodeNotProtected:
		if c.Level == model.LevelNone && (p.engineCommand.Kind == model.CommandMigrate || p.engineCommand.Kind == model.CommandHandOver) {
			text = p.vm + " has level none, so no other host keeps its disks in sync. Give it another level first."
			return refuse(code, text, api.Command("protect", p.vm, "restart")).about(vm, "").permanent()
		}
		member = n.MemberName(c.Homes.Other(c.Primary))
		text, next = m.describeOtherCopy(p, member), retry
	case model.CodeOnlyCopy:
		text = "It has the only in-sync copy of a VM."
	case model.CodeOldCopy:
		vm, member = n.VMName(n.Engine().OldCopyOf()), n.SelfName() // the first of those that are in the way
		next = api.Command("force-start", vm, "--on", member, "--no-wait", "--within", "10m")
	case model.CodeOff:
		text = p.vm + " is switched off."
	case model.CodeNotOff:
		text = p.vm + " is not switched off."
	case model.CodeOutOfService:
		text = p.vm + " failed too often and is out of service. Repair it first."
	case model.CodeBusy:
		text, next = "Another operation on "+p.vm+" is in progress.", retry
	}
	if m.needsAnotherCommand(&p.engineCommand, code) {
		return refuse(code, text, usualNext(code, p.vm)).about(vm, member).permanent()
	}
	return refuse(code, text, next).about(vm, member)
}

// needsAnotherCommand reports whether the engine will refuse a command until an operator does something else, although its code is
// temporary.
func (m *core) needsAnotherCommand(command *model.Command, code model.Code) bool {
	c, leaving := m.node.Pool().VM(command.VM), m.node.Members().Leaving
	needsGuest := []model.CommandKind{model.CommandMigrate, model.CommandHandOver, model.CommandReplaceHome, model.CommandFailBack}
	switch {
	case code == model.CodeNotHere && slices.Contains(needsGuest, command.Kind):
		return m.staysDown(&c)
	case code == model.CodeUnavailable && command.Kind == model.CommandReplaceHome:
		return !(command.Homes & (c.Homes | leaving)).Empty()
	case code == model.CodeUnavailable:
		return leaving.Has(command.Node) || !(command.Homes & leaving).Empty()
	}
	return false
}

// staysDown reports whether a VM will not run before an operator starts it, or clears its faults.
func (m *core) staysDown(c *pool.Config) bool {
	down := c.Off || m.node.Pool().Retired(pool.Part{Component: model.ComponentVM, VM: c.VM})
	return down && len(m.cfg.Activity.Of(c.VM)) == 0
}

// describeOtherCopy says why the copy on a VM's other host is not ready.
func (m *core) describeOtherCopy(p *plan, host string) string {
	if host == "" {
		return p.vm + " has only one copy."
	}
	if percent, running := m.cfg.Status.ResyncPercent(p.engineCommand.VM); running {
		return fmt.Sprintf("%s still lacks %d %% of %s.", host, 100-percent, p.vm)
	}
	return fmt.Sprintf("%s has no in-sync copy of %s yet, or does not respond.", host, p.vm)
}

// noPlace refuses a command with a reason of engine/policy. It explains reservations if a host has no room for the VM.
func (m *core) noPlace(vm model.VMID, why string, proposal placement.Proposal) answerError {
	text := events.NamedSentence(m.cfg.Placement.Named(why, proposal))
	view := m.cfg.Placement.View(proposal)
	for host := range view.Hosts.All() {
		capacity, needed := uint64(view.Rules.Host(host).Memory), uint64(view.Rules.VM(vm).Memory)
		if capacity != 0 && view.Load(host).Memory()+needed > capacity {
			text += " A protected VM keeps its memory reserved on both of its hosts, even while it is off."
			break
		}
	}
	return refuse(model.CodePolicy, text, usualNext(model.CodePolicy, ""))
}

// refuseShared refuses a command that is about the copies of a VM's disks, if the VM has none.
func (m *core) refuseShared(p *plan, instead string) error {
	if !m.node.Pool().VM(p.engineCommand.VM).Shared {
		return nil
	}
	return refuse(model.CodeSharedStorage, p.vm+" is on shared storage, of which Holdfast keeps no copies."+instead, api.Command("status", p.vm))
}
