package placement

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/policyfile"
)

// numbered matches hosts and VMs as engine/policy names them.
var numbered = regexp.MustCompile(`\b(host|VM) \d+\b`)

// Named puts names in the place of the numbers in a text of engine/policy.
func (c *Controller) Named(text string, p Proposal) string {
	return numbered.ReplaceAllStringFunc(text, func(words string) string {
		if p.VM != 0 && words == fmt.Sprint("VM ", p.VM) {
			return "VM " + p.Name
		}
		return numbered.FindStringSubmatch(words)[1] + " " + events.Named(c.node, words)
	})
}

// Broken returns a to-do for each placement rule that does not hold after a proposal.
func (c *Controller) Broken(p Proposal) (items []todo.Item) {
	if p.Policies == nil && !c.Active() {
		return nil
	}
	view := c.View(p)
	for _, b := range view.Broken() {
		if b.Kind == policy.BreachRoom {
			items = append(items, todo.Overcommitted.Item("", c.node.MemberName(b.Node), c.describe(&view, b)))
		} else {
			items = append(items, todo.RuleBroken.Item(c.node.VMName(b.VM), "", c.describe(&view, b)))
		}
	}
	return append(items, c.siteRisks(cmp.Or(p.Policies, c.Policies()))...)
}

func (c *Controller) describe(view *policy.View, b policy.Breach) string {
	n := c.node
	host, vm, other := n.MemberName(b.Node), n.VMName(b.VM), n.VMName(b.Other)
	switch b.Kind {
	case policy.BreachRoom:
		load, capacity := view.Load(b.Node), uint64(view.Rules.Host(b.Node).Memory)
		return fmt.Sprintf("%s lacks %d MiB of memory: VMs use %d and reserve %d of its %d MiB. Free memory there, or move a copy to another host.",
			host, load.Memory()-capacity, load.Used, load.Reserved, capacity)
	case policy.BreachPrimaries:
		return fmt.Sprintf("%s and %s must be kept apart, but both are on %s. The pool migrates one live if it can; otherwise migrate one yourself.",
			vm, other, host)
	case policy.BreachHomes:
		return fmt.Sprintf("the copies of %s and %s must be kept apart, but %s has both. The pool moves a second copy if another host can take it.",
			vm, other, host)
	case policy.BreachSites:
		return fmt.Sprintf("the second copy of %s is not at the site that its rule demands (%s). The pool moves it if another host can take it.",
			vm, c.Named(view.Describe(b), Proposal{}))
	}
	return fmt.Sprintf("the recovery copy of %s is not at another site (%s).", vm, c.Named(view.Describe(b), Proposal{}))
}

// WrongLevels returns a to-do for each VM that does not have the level of its group.
func (c *Controller) WrongLevels() (items []todo.Item) {
	policies := c.Policies()
	for _, v := range c.node.Pool().VMs() {
		name := c.node.VMName(v.VM)
		if want := policies.VM(name); want.HasLevel && want.Level != v.Level {
			command := api.Command("protect", name, want.Level.String())
			text := fmt.Sprintf("%s has level %v, but its group %s has level %v. Run: %s", name, v.Level, want.Group, want.Level, command)
			items = append(items, todo.WrongLevel.Item(name, "", text).WithCommand(command))
		}
	}
	return items
}

// siteRisks names each site that has one half of a split pair, and whose loss would take the pool's quorum with it.
func (c *Controller) siteRisks(policies *policyfile.Policies) (items []todo.Item) {
	n := c.node
	siteOf := func(id model.NodeID) string { return policies.Host(n.MemberName(id)).Site }
	var split []string
	for _, v := range n.Pool().VMs() {
		if a, b := siteOf(v.Primary), siteOf(v.Homes.Other(v.Primary)); a != b && a != "" && b != "" && v.Level != model.LevelNone {
			split = append(split, a, b)
		}
	}
	slices.Sort(split)
	voters, witness := n.Voters(), n.Pool().Members().Witness
	for _, site := range slices.Compact(split) {
		there := 0
		for id := range voters.All() {
			if siteOf(id) == site {
				there++
			}
		}
		switch {
		case witness != model.NoNode && siteOf(witness) == site:
			text := fmt.Sprintf("the witness %s shares site %s with a host of a split pair, "+
				"so the loss of that site can cost the pool its quorum. Move the witness to a third site.", n.MemberName(witness), site)
			items = append(items, todo.SiteRisk.Item("", "", text))
		case 2*there >= voters.Len():
			text := fmt.Sprintf("site %s has %d of the pool's %d voters, so no VM can fail over if it is lost. "+
				"A split pair needs a witness at a third site.", site, there, voters.Len())
			items = append(items, todo.SiteRisk.Item("", "", text))
		}
	}
	return items
}
