package manage

import (
	"fmt"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
)

// lastResortCommands let a person decide what the pool cannot know, at the risk of losing data.
type lastResortCommands struct {
	*core
	runner *runner
}

// planDeclareDead plans to let this member decide without quorum, because a person knows that another one is switched off.
func (m *lastResortCommands) planDeclareDead(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderDeclareDead, "declare-dead", r.GetDeclareDead().GetMember())
	if err != nil {
		return nil, err
	}
	p.action = "declare " + p.member + " dead"
	p.result = p.member + " is declared dead: this member continues without quorum until the others are back."

	var text strings.Builder
	fmt.Fprintf(&text, "Only you can know whether %s is off. If it is still running, whatever its clients do from now on is LOST.\n", p.member)
	for _, c := range m.node.Pool().VMs() {
		if dead := p.order.Node; !c.Off && (c.Homes.Has(dead) || c.Primary == dead) {
			fmt.Fprintf(&text, "  %s   %s\n", m.node.VMName(c.VM), m.outcomeWithout(&c, dead))
		}
	}
	text.WriteString("If a host that returns has newer writes than the pool's copy, it keeps them until you choose.\n")
	fmt.Fprintf(&text, "Switch %s off, or unplug it, before %s continues alone.", p.member, m.node.SelfName())
	p.consequence = text.String()
	return p, nil
}

// outcomeWithout says what becomes of a VM when one of its hosts is declared dead, as far as this member knows.
func (m *lastResortCommands) outcomeWithout(c *pool.Config, dead model.NodeID) string {
	switch n := m.node; {
	case c.Primary == n.Self():
		return "continues to run here"
	case c.Recovery == n.Self() && (c.Homes & m.heard()).Empty():
		return "can then be started from its recovery copy: " + api.Command("recovery", "start", n.VMName(c.VM))
	case c.Primary != dead:
		return fmt.Sprintf("runs on %s, and loses its other copy", n.MemberName(c.Primary))
	case !c.Homes.Has(n.Self()):
		return fmt.Sprintf("stays off: %s has no copy of it", n.SelfName())
	case c.Shared:
		return fmt.Sprintf("restarts here: if it still runs on %s, its data on the shared storage is DESTROYED", n.MemberName(dead))
	case c.InSync.Has(n.Self()) && !c.Exposed():
		return fmt.Sprintf("fails over: the copy here is in sync, as far as %s knows", n.SelfName())
	}
	return fmt.Sprintf("stays off: its newest data is only on %s", m.node.MemberName(dead))
}
