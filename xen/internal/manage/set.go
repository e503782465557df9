package manage

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/internal/guest"
	"holdfast/xen/internal/node"
)

// planLatencyTarget plans to change the one setting of a VM that is not a policy.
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
			p.warning = fmt.Sprintf(" It has no effect until %s is at level ft.", p.vm)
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
