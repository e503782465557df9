package manage

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/pool/placement"
	"holdfast/xen/internal/vm/volume"
)

// Codes of the refusals that the daemon decides on, and not the engine.
const (
	codeDiskChanged     = "DISK_CHANGED"
	codeStaleDisk       = "STALE_DISK"
	codeUnmanagedDomain = "UNMANAGED_DOMAIN"
)

// codeName is how scripts see one of the engine's codes: NO_MAJORITY.
func codeName(code model.Code) string {
	return strings.ToUpper(strings.ReplaceAll(code.String(), "-", "_"))
}

// answerError ends an operation early, with a complete answer. Nearly always that is a refusal.
type answerError struct{ answer *v1.DoResponse }

func (e answerError) Error() string { return e.answer.Text }

// refuse returns a refusal. next is the command that helps, if there is one.
func refuse(code model.Code, text, next string) answerError {
	return refuseAs(codeName(code), text, next)
}

func refuseAs(code, text, next string) answerError {
	return answerError{&v1.DoResponse{State: v1.DoResponse_REFUSED, Code: code, Text: text, Next: next}}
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

// numberedVM matches a VM as the engine names it.
var numberedVM = regexp.MustCompile(`\bVM \d+\b`)

// explain says why the engine refuses a plan's order, and which command helps. why is the engine's own reason.
func (m *core) explain(p *plan, code model.Code, why string) error {
	if p.explain != nil {
		if err := p.explain(code, why); err != nil {
			return err
		}
	}
	n, c := m.node, m.node.Pool().VM(p.order.VM)
	text, next, retry := events.Sentence(n, why), "holdfast status", p.command+" --when-ready"
	switch code {
	case model.CodeUnknownMember:
		if p.order.Node != model.NoNode && p.order.Node == n.Pool().Members().Witness {
			text = p.member + " is the witness and runs no VMs."
		}
	case model.CodeTooLarge:
		if p.order.Kind == model.OrderLeave {
			text = fmt.Sprintf("Without %s the pool would have only one host and could not protect any VM. Add another host first.", p.member)
			next = "holdfast invite host NAME"
		}
	case model.CodeNoMajority:
		text = n.SelfName() + " has no quorum, so nothing can be changed."
	case model.CodeOutcomeUnknown:
		return answerError{&v1.DoResponse{
			State: v1.DoResponse_NOT_KNOWN, Code: codeName(code), Next: "holdfast events",
			Text: "The outcome is unknown: the operation may have been carried out. Check before you repeat it.",
		}}
	case model.CodeFailed:
		if p.order.Kind == model.OrderFailBack || p.order.Kind == model.OrderMigrate { // the guest was stopped for it
			return answerError{incomplete(p, text)}
		}
	case model.CodeNoMember:
		text = n.SelfName() + " has not joined a pool yet, or has left it."
	case model.CodeExists:
		if !strings.Contains(why, pool.ErrInUse.Error()) {
			text = "It already exists."
		}
	case model.CodePolicy:
		if strings.Contains(why, policy.ErrNoPlace.Error()) {
			return m.noPlace(why, placement.Proposal{VM: p.order.VM, Name: p.vm})
		}
	case model.CodeChanged:
		if p.policies != nil {
			return refuse(code, "The policies have changed in the meantime. Repeat the command.", p.command)
		}
		text, next = p.vm+" has changed in the meantime. Check its status and try again.", api.Command("status", p.vm)
	case model.CodeNoAnswer:
		if p.order.Kind == model.OrderReplaceHome { // it depends on the new host as well, and the engine says which one is silent
			next = retry
		} else {
			text = n.MemberName(c.Primary) + " has to carry out the operation, and does not respond."
		}
	case model.CodeNotHere:
		text, next = p.vm+" is not running, or is moving to another host.", retry
	case model.CodeOtherHomeNotReady, model.CodeNotProtected:
		text, next = m.describeOtherCopy(p, n.MemberName(c.Homes.Other(c.Primary))), retry
	case model.CodeOnlyCopy:
		text = "It has the only in-sync copy of a VM."
	case model.CodeOldCopy:
		vm := events.Named(n, numberedVM.FindString(why)) // the first of those that are in the way
		next = api.Command("force-start", vm, "--on", n.SelfName(), "--no-wait", "--within", "10m")
	case model.CodeOff:
		text, next = p.vm+" is switched off.", api.Command("start", p.vm)
	case model.CodeNotOff:
		text, next = p.vm+" is not switched off.", api.Command("stop", p.vm)
	case model.CodeOutOfService:
		text, next = p.vm+" failed too often and is out of service. Repair it first.", "holdfast clear"
	case model.CodeBusy:
		text, next = "Another operation on "+p.vm+" is in progress.", retry
	}
	return refuse(code, text, next)
}

// describeOtherCopy says why the copy on a VM's other host is not ready.
func (m *core) describeOtherCopy(p *plan, host string) string {
	if host == "" {
		return p.vm + " has only one copy."
	}
	if percent, running := m.cfg.Status.ResyncPercent(p.order.VM); running {
		return fmt.Sprintf("%s still lacks %d %% of %s.", host, 100-percent, p.vm)
	}
	return fmt.Sprintf("%s has no in-sync copy of %s yet, or does not respond.", host, p.vm)
}

// noPlace refuses a command with a reason of engine/policy.
func (m *core) noPlace(why string, proposal placement.Proposal) answerError {
	if _, hosts, found := strings.Cut(why, policy.ErrNoPlace.Error()); found {
		why = "There is " + policy.ErrNoPlace.Error() + hosts
	}
	text := m.cfg.Placement.Named(why, proposal) + "."
	if strings.Contains(text, " MiB ") {
		text += " A protected VM keeps its memory reserved on both of its hosts, even while it is off."
	}
	return refuse(model.CodePolicy, text, "holdfast policies")
}

// refuseShared refuses a command that is about the copies of a VM's disks, if the VM has none.
func (m *core) refuseShared(p *plan, instead string) error {
	if !m.node.Pool().VM(p.order.VM).Shared {
		return nil
	}
	return refuse(model.CodeSharedStorage, p.vm+" is on shared storage, of which Holdfast keeps no copies."+instead, api.Command("status", p.vm))
}

// refuseWhileRestoring returns a refusal if a VM's disks are being restored, and otherwise nil.
func (m *core) refuseWhileRestoring(c *pool.Config) error {
	kept, restoring := volume.PendingRestore(m.node, c)
	if !restoring {
		return nil
	}
	vm, host := m.node.VMName(c.VM), m.node.MemberName(kept.Host)
	text := fmt.Sprintf("%s is being restored on %s, and starts when that is complete.", vm, host)
	if other := c.InSync.Without(kept.Host); !other.Empty() {
		text += fmt.Sprintf(" If %s is lost, go back to the data before the restore with %q.", host,
			api.Command("keep-copy", vm, "--on", m.node.MemberName(other.First())))
	}
	return refuse(model.CodeBusy, text, api.Command("status", vm))
}
