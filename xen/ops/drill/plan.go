package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/upgrade"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/settings"
)

// plan is a drill that may begin.
type plan struct {
	host           model.NodeID
	name, boot, by string
	hosts          model.NodeSet
	vms            []subject // those that are interrupted
	effects        []string  // one line for each VM that has anything on the host
	notifies       bool
	retires        bool // the host's policy takes it out of service after one failure
}

// subject is a VM that a drill interrupts.
type subject struct {
	pool.Config // from before the reset
	name        string
}

// Preview checks that a host can be drilled now, and says what each VM would notice.
func (r *Runner) Preview(ctx context.Context, host model.NodeID) (string, error) {
	s, err := r.cfg.Upgrade.Survey(ctx)
	if err != nil {
		return "", err
	}
	p, err := r.plan(ctx, s, host)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%s is reset at once, without a shutdown, as by a power cut.\n", p.name)
	table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	for _, line := range p.effects {
		fmt.Fprintln(table, "  "+line)
	}
	_ = table.Flush() // a builder takes everything
	if len(p.effects) == 0 {
		fmt.Fprintln(&text, "  No VM notices that.")
	}
	fmt.Fprintf(&text, "The pool is not redundant until %s has booted and is resynced.", p.name)
	if p.retires {
		fmt.Fprintf(&text, " %s has the policy repair=never, so it stays OUT OF SERVICE until you run: holdfast clear.", p.name)
	}
	if p.notifies {
		text.WriteString(" Notifications go out, and say that this is a drill.")
	}
	return text.String(), nil
}

func (r *Runner) plan(ctx context.Context, s *upgrade.Survey, host model.NodeID) (*plan, error) {
	if refusal := s.Obstacle(); refusal != nil {
		return nil, refusal
	}
	target := s.Member(host)
	p := &plan{host: host, name: target.Name, boot: target.Boot}
	var unprotected, withdrawn []string
	if err := r.node.Do(func() { withdrawn, unprotected = p.addHosts(r), p.addVMs(r) }); err != nil {
		return nil, err
	}
	if len(withdrawn) > 0 {
		return nil, upgrade.Refuse(model.CodeUnavailable, "holdfast status",
			"%s is in maintenance, leaving or out of service, so the pool must not depend on it during a drill.", withdrawn[0])
	}
	if len(unprotected) > 0 {
		return nil, upgrade.Refuse(model.CodeInvalid, api.Command("protect", unprotected[0], "ha"),
			"The reset would kill %s, which %s runs at level none. Protect or stop such VMs first.", events.Some(unprotected), p.name)
	}
	found, err := cluster.Ask[struct{}, inspection](ctx, r.cfg.Cluster, host, methodInspect, &struct{}{}, inspectTimeout)
	switch {
	case err != nil:
		return nil, upgrade.Refuse(model.CodeNoAnswer, "holdfast status", "%s did not list its guests: %s.", p.name, events.Reason(err))
	case !found.CanReset:
		return nil, upgrade.Refuse(model.CodeInvalid, "", "%s cannot reset itself: its daemon does not run in the dom0 of a Xen host.", p.name)
	case len(found.Unmanaged) > 0:
		return nil, upgrade.Refuse(model.CodeInvalid, api.Command("protect", found.Unmanaged[0], "ha"),
			"The reset would kill %s, which %s runs outside the pool. Protect such VMs, or shut them down first.", events.Some(found.Unmanaged), p.name)
	}
	return p, nil
}

// addHosts completes a plan from the pool's state, and returns the other hosts that somebody may switch off at any time. It is for
// the loop.
func (p *plan) addHosts(r *Runner) (withdrawn []string) {
	n, members := r.node, r.node.Pool().Members()
	p.by, p.hosts, p.notifies = n.SelfName(), members.Hosts, settings.Read(n).Notifies()
	away := members.Maintenance | members.Leaving
	for _, h := range n.Pool().Parts() {
		switch {
		case h.Component != model.ComponentHost:
		case h.Node == p.host:
			p.retires = h.Rule.Mode == model.RepairNever
		case h.Retired:
			away = away.With(h.Node)
		}
	}
	return n.MemberNames((away & members.Hosts).Without(p.host))
}

// addVMs completes a plan from the pool's state, and returns the VMs that would not survive it. It is for the loop.
func (p *plan) addVMs(r *Runner) (unprotected []string) {
	n := r.node
	for _, c := range n.Pool().VMs() {
		name, effect, interrupted := n.VMName(c.VM), "", true
		switch other := n.MemberName(c.Homes.Other(p.host)); {
		case c.Off:
			continue
		case c.Primary == p.host && c.Level == model.LevelNone:
			unprotected = append(unprotected, name)
			continue
		case c.Primary == p.host && c.Level == model.LevelFT:
			effect = "pauses for a few seconds, and continues on " + other + " with its connections open"
		case c.Primary == p.host:
			effect = "CRASHES, and is booted on " + other + " with every acknowledged write"
		case c.Recovery == p.host:
			effect, interrupted = "keeps running; its recovery copy falls behind", false
		case !c.Homes.Has(p.host) || c.Level == model.LevelNone:
			continue
		case c.Shared:
			effect, interrupted = "keeps running", false
		case c.Level == model.LevelFT:
			effect = "keeps running; its replies wait for a few seconds"
		default:
			effect = "keeps running; its writes wait for a few seconds"
		}
		p.effects = append(p.effects, name+"\t"+c.Level.String()+"\t"+effect)
		if interrupted {
			p.vms = append(p.vms, subject{c, name})
		}
	}
	return unprotected
}

// inspectTimeout allows for a toolstack that is busy with another command.
const inspectTimeout = 15 * time.Second

// inspection is what only the host itself knows.
type inspection struct {
	CanReset  bool     `json:"canReset"`
	Unmanaged []string `json:"unmanaged,omitempty"`
}

// UnmanagedOn returns the guests that a host runs outside the pool. It is not for the loop.
func (r *Runner) UnmanagedOn(ctx context.Context, host model.NodeID) ([]string, error) {
	found, err := cluster.Ask[struct{}, inspection](ctx, r.cfg.Cluster, host, methodInspect, &struct{}{}, inspectTimeout)
	if err != nil {
		return nil, err
	}
	return found.Unmanaged, nil
}

func (r *Runner) inspectSelf(context.Context, model.NodeID, *struct{}) (*inspection, error) {
	if r.cfg.Lister == nil {
		return nil, errors.New("its hypervisor cannot do that")
	}
	domains, err := r.cfg.Lister.Domains()
	if err != nil {
		return nil, err
	}
	slices.Sort(domains)
	err = r.node.Do(func() {
		domains = slices.DeleteFunc(domains, func(name string) bool {
			id := r.node.FindVM(name)
			return id != 0 && !r.cfg.Inventory.Unmanaged(id)
		})
	})
	return &inspection{CanReset: r.cfg.Reset != nil, Unmanaged: domains}, err
}
