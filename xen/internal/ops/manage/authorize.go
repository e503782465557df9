package manage

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// Package api admits operators and administrators to Do. Three kinds of command need an administrator: those that lose data or
// protection, those that supply a guest's configuration, and those that change the pool's settings.

func requireAdmin(r request, p *plan) error {
	if r.principal.Role < api.Admin {
		refusal := refuse(model.CodeInvalid, r.principal.Name+" may not run this command: it requires an administrator.", "sudo "+p.command)
		return deniedError{refusal, p.vm, p.member}
	}
	return nil
}

// deniedError is the refusal of a command whose principal lacks the role for it.
type deniedError struct {
	answerError
	vm, member string // what the command is about, if that is known
}

func (e deniedError) Unwrap() error { return e.answerError }

// recordDenied adds the event for such a refusal. The event has nothing that the caller chose but the kind of command and the name
// of a VM or member that exists: the rest may be secret. A dry run is only a question.
func (m *Manager) recordDenied(r request, vm, member string) {
	message := r.ProtoReflect()
	order := message.WhichOneof(message.Descriptor().Oneofs().ByName("order"))
	if r.DryRun || order == nil {
		return
	}
	if m.node.FindVM(vm) == 0 {
		vm = ""
	}
	if m.node.FindMember(member) == model.NoNode {
		member = ""
	}
	what := "the operation " + order.JSONName()
	if subject := cmp.Or(vm, member); subject != "" {
		what += " on " + subject
	}
	m.cfg.Events.Denied(r.principal.Name, vm, member, what)
}

// Denied implements api.Auditor.
func (m *Manager) Denied(caller api.Giver, route string) {
	m.cfg.Events.Denied(caller.Name, "", "", "the call "+strings.TrimPrefix(route, "/holdfast.v1."))
}

// confirm refuses a command that loses data or protection unless an administrator certainly means it: the request has to repeat the
// name of what it is about and, for a VM, the revision that the administrator saw.
func confirm(r request, p *plan) error {
	if err := requireAdmin(r, p); err != nil {
		return err
	}
	name := p.vm + p.member
	switch {
	case r.DryRun:
		return nil
	case r.Confirm != name:
		return refuse(model.CodeInvalid, "Confirm with --confirm "+name+".", p.command+" --confirm "+name)
	case r.Expect == "" && p.vm != "":
		return refuse(model.CodeInvalid, "The request must name the revision of "+name+" that you checked, in the field expect.",
			p.command+" --confirm "+name)
	}
	return nil
}

// doWithoutConfig runs a protect command whose principal is no administrator, without ever inspecting its configuration. A
// configuration names disks, kernels, scripts and device models that the toolstack opens or runs as root, so whoever can supply one
// is root on every host. Other commands that hold a definition, a path or a device call requireAdmin.
func (m *Manager) doWithoutConfig(ctx context.Context, r request) (*v1.DoResponse, error) {
	protect := r.GetProtect()
	denied := func(text, next string) (*v1.DoResponse, error) {
		answer := refuse(model.CodeInvalid, text, next).answer
		answer.OrderId = r.OrderId
		return answer, m.node.Do(func() { m.recordDenied(r, protect.Vm, "") })
	}
	stored, err := m.storedConfig(protect.Vm)
	if err != nil {
		return nil, err
	}
	if stored == "" {
		next := "sudo " + api.Command("protect", protect.Vm, protect.Level)
		if protect.Boot {
			next += " --boot"
		}
		return denied(r.principal.Name+" may not add a VM: its configuration gives access to the hosts' disks and programs, "+
			"so that requires an administrator.", next)
	}
	// The answer must not depend on a stored secret, or it would confirm a guess.
	masked := &v1.Protect{Vm: protect.Vm, Config: m.cfg.Toolstack.Mask(protect.Config)}
	change := m.describeConfigChange(m.cfg.Toolstack.Mask(stored), masked)
	hasSecrets := m.describeConfigChange(protect.Config, masked) != ""
	if change != "" && !protect.ConfigIsDefault {
		return denied(change+" That requires an administrator.", "")
	}

	// The command line sends the file in /etc/xen without being asked to, and an operator may change the level.
	r.DoRequest = proto.CloneOf(r.DoRequest)
	r.GetProtect().Config = ""
	answer, err := m.do(ctx, r)
	if err == nil && answer.State != v1.DoResponse_REFUSED && (change != "" || hasSecrets) {
		const warning = " Its configuration file was not read: that requires an administrator."
		answer = proto.CloneOf(answer) // the operation keeps the original
		answer.Text, answer.Warning = answer.Text+warning, strings.TrimSpace(answer.Warning+warning)
	}
	return answer, err
}

// storedConfig returns the configuration of a VM of the pool, or "". It must not be called in the loop.
func (m *Manager) storedConfig(vm string) (string, error) {
	return inLoop(m.node, func() string {
		definition, _ := m.node.Definition(m.node.FindVM(vm))
		return definition.Config
	})
}
