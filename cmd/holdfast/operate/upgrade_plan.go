package operate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	v1 "holdfast/xen/api/holdfast/v1"
)

// upgradeStep is a member that has to be restarted.
type upgradeStep struct {
	name, from string
	to         string // empty: not known
	problem    string // why the installed daemon would not start
}

// upgradePlan is what is left of an upgrade.
type upgradePlan struct {
	status   *v1.StatusResponse
	pending  []upgradeStep     // in their order
	others   []string          // members that are pending too, and were not asked for
	versions map[string]string // what each member has installed, as far as that is known
}

func (u *upgrading) plan(s *v1.StatusResponse) *upgradePlan {
	p := &upgradePlan{status: s, versions: map[string]string{}}
	for _, m := range inRestartOrder(s) {
		if m.State == v1.Member_SILENT {
			continue // nothing is restarted before it is back
		}
		step := upgradeStep{name: m.Name, from: m.Version, to: m.InstalledVersion, problem: m.InstallProblem}
		if step.to != "" {
			p.versions[m.Name] = step.to
		}
		switch {
		case m.Boot != "" && step.from == step.to && step.problem == "": // without a boot, it has not said what it runs
		case u.only == "" || u.only == m.Name:
			p.pending = append(p.pending, step)
		default:
			p.others = append(p.others, m.Name)
		}
	}
	return p
}

// inRestartOrder returns the members with the witness first, and then the hosts with the fewest guests. A release that does not work
// then shows that where it does the least harm. All members come to the same order.
func inRestartOrder(s *v1.StatusResponse) []*v1.Member {
	weight := func(m *v1.Member) int {
		if m.Role == "witness" {
			return -1
		}
		return len(left(s, m.Name))
	}
	return slices.SortedFunc(slices.Values(s.Members), func(a, b *v1.Member) int {
		return cmp.Or(cmp.Compare(weight(a), weight(b)), cmp.Compare(a.Name, b.Name))
	})
}

func (p *upgradePlan) has(name string) bool {
	return slices.ContainsFunc(p.pending, func(s upgradeStep) bool { return s.name == name })
}

// describe returns the plan as lines.
func (p *upgradePlan) describe() string {
	var text strings.Builder
	if len(p.pending) == 0 {
		text.WriteString("No daemon has to be restarted.\n")
	} else {
		text.WriteString("These daemons are restarted in turn, while VMs keep running:\n")
	}
	table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	for _, s := range p.pending {
		fmt.Fprintf(table, "  %s\t%s\tto %s\n", s.name, cmp.Or(s.from, "-"), cmp.Or(s.to, "an unknown version"))
	}
	_ = table.Flush() // a builder takes everything
	if mixed := p.mixed(); mixed != "" {
		text.WriteString(mixed + "\n")
	}
	if len(p.pending) > 0 {
		text.WriteString("You can downgrade until the pool first uses a feature that needs a newer log format. The upgrade itself uses none.\n")
	}
	return text.String()
}

// mixed says which members have another package than the rest, or returns "".
func (p *upgradePlan) mixed() string {
	members := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.versions)) {
		members[p.versions[name]] = append(members[p.versions[name]], name)
	}
	if len(members) < 2 {
		return ""
	}
	var groups []string
	for _, version := range slices.Sorted(maps.Keys(members)) {
		groups = append(groups, version+" on "+strings.Join(members[version], ", "))
	}
	return "Not all members have the same package installed: " + strings.Join(groups, "; ") + "."
}

// conclusion is the answer when nothing is pending.
func (p *upgradePlan) conclusion() *v1.DoResponse {
	switch mixed := p.mixed(); {
	case len(p.others) > 0:
		return &v1.DoResponse{State: v1.DoResponse_DONE, Text: "Done. To continue with " + strings.Join(p.others, ", ") + ", run: sudo holdfast upgrade"}
	case mixed != "":
		return leftToDo(mixed+" Install the new one where it is missing, and continue.", "holdfast upgrade")
	}
	return &v1.DoResponse{State: v1.DoResponse_DONE, Text: "All members run version " + p.versions[p.status.By] + ", and " + p.redundancy() + "."}
}

// redundancy describes a pool without a shortfall. An upgrade does not wait for the VMs that are off.
func (p *upgradePlan) redundancy() string {
	if p.status.Redundant {
		return "the pool is redundant"
	}
	return "the pool is redundant except for VMs that are off"
}
