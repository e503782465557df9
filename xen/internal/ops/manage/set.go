package manage

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/vm/guest"
)

// hasVMSetting reports whether a request changes a setting of a VM that is not a policy. Each of those has a document of its own.
func hasVMSetting(set *v1.Set) bool {
	return set != nil && (set.LatencyTargetMs != nil || set.CheckpointMethod != nil)
}

// planVMSettings plans to change them. All are checked before the first one is written.
func (m *Manager) planVMSettings(r request) (*plan, error) {
	if r.GetSet() == nil || r.GetSet().CheckpointMethod == nil {
		return m.planLatencyTarget(r)
	}
	method, err := m.planCheckpointMethod(r)
	if err != nil || r.GetSet().LatencyTargetMs == nil {
		return method, err
	}
	p, err := m.planLatencyTarget(r)
	if err != nil {
		return nil, err
	}
	p.command += " checkpoint-method=" + cmp.Or(r.GetSet().GetCheckpointMethod(), "default")
	p.action += ", and " + method.action
	m.chain(p, method)
	return p, nil
}

// chain has a plan also write the documents of another one, after its own.
func (m *Manager) chain(p, next *plan) {
	if p.result += " " + next.result; p.warning != next.warning {
		p.warning += next.warning
	}
	p.followUp = func(ctx context.Context) error {
		err := m.node.Commit(ctx, next.order)
		if err == nil && next.followUp != nil {
			return next.followUp(ctx)
		}
		return err
	}
}

// planCheckpointMethod needs no protocol version: a home of an earlier release makes checkpoints cooperative, and the status says so.
func (m *Manager) planCheckpointMethod(r request) (*plan, error) {
	p, err := m.planForVM(model.OrderDocument, "set", r.GetSet().GetName())
	if err != nil {
		return nil, err
	}
	c, method := m.node.Pool().VM(p.order.VM), hypervisor.Method(r.GetSet().GetCheckpointMethod())
	choice, word := guest.CheckpointMethod{Method: method}, string(method)
	switch method {
	case hypervisor.Transparent, hypervisor.Cooperative:
	case "":
		word = fmt.Sprintf("the default, %s", choice.OrDefault())
	default:
		text := fmt.Sprintf("The checkpoint method must be transparent, cooperative or default, not %q.", method)
		return nil, refuse(model.CodeInvalid, text, "holdfast set --help")
	}
	switch {
	case c.Level != model.LevelFT && method != "":
		p.warning = fmt.Sprintf(noEffectBelowFT, p.vm)
	case c.Level == model.LevelFT && choice.OrDefault() == hypervisor.Transparent:
		p.warning = fmt.Sprintf(" Where that is not possible, checkpoints stay cooperative: %s says which are in use.", api.Command("status", p.vm))
	}
	p.command = api.Command("set", p.vm, "checkpoint-method="+cmp.Or(string(method), "default"))
	p.action = fmt.Sprintf("set the checkpoint method of %s to %s", p.vm, word)
	p.result = fmt.Sprintf("The checkpoint method of %s is now %s.", p.vm, word)
	return p, m.overwrite(r, p, guest.CheckpointMethodKey(c.VM), choice)
}

const noEffectBelowFT = " It has no effect until %s is at level ft."

func (m *Manager) planLatencyTarget(r request) (*plan, error) {
	p, err := m.planForVM(model.OrderDocument, "set", r.GetSet().GetName())
	if err != nil {
		return nil, err
	}
	if r.GetSet().LatencyTargetMs == nil {
		return nil, refuse(model.CodeInvalid, noSetting, "holdfast set --help")
	}
	c, ms := m.node.Pool().VM(p.order.VM), r.GetSet().GetLatencyTargetMs()
	if most := guest.MaxLatencyTarget.Milliseconds(); int64(ms) > most {
		text := fmt.Sprintf("The latency target must be from 1 to %d ms, or auto, not %d ms.", most, ms)
		return nil, refuse(model.CodeInvalid, text, "holdfast set --help")
	}
	value, word := "auto", "automatic"
	if ms != 0 {
		value, word = fmt.Sprintf("%dms", ms), fmt.Sprintf("%d ms", ms)
		if err := m.requireProtocol(model.Protocol7, c.Homes, "ignores latency targets"); err != nil {
			return nil, err
		}
		if c.Level != model.LevelFT {
			p.warning = fmt.Sprintf(noEffectBelowFT, p.vm)
		}
	}
	p.command = api.Command("set", p.vm, "latency-target="+value)
	p.action = fmt.Sprintf("set the latency target of %s to %s", p.vm, word)
	p.result = fmt.Sprintf("The latency target of %s is now %s.", p.vm, word)
	return p, m.overwrite(r, p, guest.LatencyTargetKey(c.VM), guest.LatencyTarget{Milliseconds: ms})
}

// planFailureDetection plans to change the one setting of the pool that has a document of its own.
func (m *Manager) planFailureDetection(r request) (*plan, error) {
	if r.GetSettings() == nil || r.GetSettings().FailureDetectionMs == nil {
		return nil, refuse(model.CodeInvalid, noSetting, "holdfast settings --help")
	}
	ms := r.GetSettings().GetFailureDetectionMs()
	detection := time.Duration(ms) * time.Millisecond
	if ms == 0 {
		detection = node.DefaultFailureDetection
	}
	p := &plan{
		command: api.Command("settings", fmt.Sprintf("failure-detection=%dms", detection.Milliseconds())),
		action:  fmt.Sprintf("set the failure detection time to %d ms", detection.Milliseconds()),
		result:  fmt.Sprintf("The failure detection time is now %d ms.", detection.Milliseconds()),
	}
	if err := requireAdmin(r, p); err != nil {
		return nil, err
	}
	if err := m.checkFailureDetection(detection); err != nil {
		return nil, err
	}
	return p, m.overwrite(r, p, node.FailureDetectionKey, node.FailureDetection{Milliseconds: ms})
}

func (m *Manager) checkFailureDetection(detection time.Duration) error {
	least, most := node.MinFailureDetection, node.DefaultFailureDetection
	text := fmt.Sprintf("The failure detection time must be from %d to %d ms, not %d ms.",
		least.Milliseconds(), most.Milliseconds(), detection.Milliseconds())
	switch {
	case detection < least:
		return refuse(model.CodeInvalid, text, "holdfast settings --help")
	case detection > most:
		return refuse(model.CodeInvalid, text+" For a longer time, raise patience in "+node.ConfigFile+" on each member.", "")
	case detection < node.DefaultFailureDetection:
		return m.requireProtocol(model.Protocol7, m.node.Pool().Members().All(), "cannot detect failures sooner")
	}
	return nil
}

// noSetting is also the answer to a newer client whose setting this daemon does not know.
const noSetting = "The request has no setting that this daemon knows."

// overwrite has a plan write a document. Of two commands at the same time, the later one wins.
func (m *Manager) overwrite(r request, p *plan, key model.DocumentKey, document any) error {
	if r.UntilBoot {
		return refuse(model.CodeInvalid, "A setting cannot be limited to the next boot.", "")
	}
	p.order, p.unconditional = m.node.Write(key, document), true
	p.renew = func(order *model.Order) bool {
		before := order.Revision
		order.Revision = m.node.Pool().Document(key).Revision
		return order.Revision != before && (key.VM == 0 || m.node.FindVM(p.vm) == key.VM)
	}
	return nil
}
