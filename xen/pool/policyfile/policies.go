// Package policyfile is what operators set about hosts, groups and VMs: the values of their settings, the TOML file that states them all,
// and the difference between two such states. Everything is by name, so a policy can precede its VM and outlive a replaced host.
//
// The package has no state, and knows nothing of the pool. Package placement stores [Policies] in the log and acts on them.
package policyfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/policy"
)

// Kind is what a set of keys is about.
type Kind string

// The kinds, as the file names their tables. The witness is a Host.
const (
	Host  Kind = "host"
	Group Kind = "group"
	VM    Kind = "vm"
)

// Kinds returns them in the order of a file.
func Kinds() []Kind { return []Kind{Host, Group, VM} }

// Policies are all that is set. The zero value has none.
type Policies struct {
	Hosts  map[string]Settings `json:"hosts,omitempty"`
	Groups map[string]Settings `json:"groups,omitempty"`
	VMs    map[string]Settings `json:"vms,omitempty"`
	Apart  []Apart             `json:"apart,omitempty"` // sorted, and no two have the same VMs
}

// Settings are canonical values by their keys. Keys of a later release are kept, and ignored.
type Settings map[string]string

// Apart is an anti-affinity rule for VMs that need not form a group.
type Apart struct {
	VMs    []string `json:"vms"` // sorted
	Copies bool     `json:"copies,omitempty"`
}

func (p *Policies) table(kind Kind) *map[string]Settings {
	switch kind {
	case Host:
		return &p.Hosts
	case Group:
		return &p.Groups
	}
	return &p.VMs
}

// Of returns what is set for one host, group or VM, without what a VM inherits.
func (p *Policies) Of(kind Kind, name string) Settings { return (*p.table(kind))[name] }

// Empty reports whether nothing is set.
func (p *Policies) Empty() bool { return len(p.Hosts)+len(p.Groups)+len(p.VMs)+len(p.Apart) == 0 }

// Clone returns a copy that can be changed.
func (p *Policies) Clone() *Policies {
	c := &Policies{Apart: slices.Clone(p.Apart)}
	for _, kind := range Kinds() {
		table := maps.Clone(*p.table(kind))
		for name, settings := range table {
			table[name] = maps.Clone(settings)
		}
		*c.table(kind) = table
	}
	return c
}

// Names returns the sorted names of a kind that the policies mention. A group exists while it has a setting or a VM.
func (p *Policies) Names(kind Kind) []string {
	names := slices.Collect(maps.Keys(*p.table(kind)))
	switch kind {
	case Group:
		for _, settings := range p.VMs {
			if group := settings[keyGroup]; group != "" {
				names = append(names, group)
			}
		}
	case VM:
		for _, rule := range p.Apart {
			names = append(names, rule.VMs...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// HasGroup reports whether a group of some name exists.
func (p *Policies) HasGroup(name string) bool { return slices.Contains(p.Names(Group), name) }

// members returns the sorted names of each group's VMs.
func (p *Policies) members() map[string][]string {
	byGroup := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.VMs)) {
		group := p.VMs[name][keyGroup]
		byGroup[group] = append(byGroup[group], name)
	}
	return byGroup
}

// Set sets one key, or removes it if the value is "default".
func (p *Policies) Set(kind Kind, name, key, value string) error {
	value, err := canonical(kind, key, value)
	if err != nil {
		return err
	}
	if key == keySite {
		if err := p.checkSpelling(name, value); err != nil {
			return err
		}
	}
	table := p.table(kind)
	if value == "" {
		if delete((*table)[name], key); len((*table)[name]) == 0 {
			delete(*table, name)
		}
		return nil
	}
	if *table == nil {
		*table = map[string]Settings{}
	}
	if (*table)[name] == nil {
		(*table)[name] = Settings{}
	}
	(*table)[name][key] = value
	return nil
}

// checkSpelling refuses a site that differs from that of another host only in case. The pool would take one place for two, and put both
// copies of a split pair there.
func (p *Policies) checkSpelling(host, site string) error {
	for _, other := range slices.Sorted(maps.Keys(p.Hosts)) {
		if theirs := p.Hosts[other][keySite]; other != host && theirs != site && strings.EqualFold(theirs, site) {
			return fmt.Errorf("%s has the site %s, which differs from %s only in case; spell both the same", other, theirs, site)
		}
	}
	return nil
}

// findApart returns the place of the rule for exactly these sorted VMs.
func (p *Policies) findApart(vms []string) (int, bool) {
	return slices.BinarySearchFunc(p.Apart, vms, func(rule Apart, vms []string) int { return slices.Compare(rule.VMs, vms) })
}

// KeepApart adds a rule, or replaces the one for the same VMs.
func (p *Policies) KeepApart(vms []string, copies bool) error {
	rule := Apart{VMs: slices.Sorted(slices.Values(vms)), Copies: copies}
	for i := 1; i < len(rule.VMs); i++ {
		if rule.VMs[i] == rule.VMs[i-1] {
			return fmt.Errorf("%s is named twice", rule.VMs[i])
		}
	}
	if len(vms) < 2 {
		return fmt.Errorf("it takes at least two VMs to keep them apart, not %d", len(vms))
	}
	if i, found := p.findApart(rule.VMs); found {
		p.Apart[i] = rule
	} else {
		p.Apart = slices.Insert(p.Apart, i, rule)
	}
	return nil
}

// RemoveApart removes the rule for exactly these VMs, if there is one.
func (p *Policies) RemoveApart(vms []string) {
	if i, found := p.findApart(slices.Sorted(slices.Values(vms))); found {
		p.Apart = slices.Delete(p.Apart, i, i+1)
	}
}

// Separation is one anti-affinity rule, of a group or of its own.
type Separation struct {
	Apart
	Group string // empty for a rule of its own
}

// String names the rule, as a plan does.
func (s Separation) String() string {
	if s.Group != "" {
		return "group " + s.Group
	}
	return "apart " + strings.Join(s.VMs, " ")
}

// Separations returns all anti-affinity rules.
func (p *Policies) Separations() (all []Separation) {
	members := p.members()
	for _, name := range slices.Sorted(maps.Keys(p.Groups)) {
		if apart := p.Groups[name][keyApart]; apart == apartHosts || apart == apartCopies {
			all = append(all, Separation{Apart{members[name], apart == apartCopies}, name})
		}
	}
	for _, rule := range p.Apart {
		all = append(all, Separation{Apart: rule})
	}
	return all
}

// maxSites is how many sites the engine can tell apart.
const maxSites = 255

// CheckSize returns an error if the engine could not hold the rules.
func (p *Policies) CheckSize() error {
	all := p.Separations()
	if len(all) > policy.MaxGroups {
		return fmt.Errorf("%d rules keep VMs apart, and at most %d are possible", len(all), policy.MaxGroups)
	}
	for _, s := range all {
		if len(s.VMs) > policy.MaxMembers {
			return fmt.Errorf("%s keeps %d VMs apart, and at most %d are possible", cmp.Or(s.Group, "a rule"), len(s.VMs), policy.MaxMembers)
		}
	}
	if len(p.Hosts) > maxSites {
		return fmt.Errorf("%d hosts have settings, and at most %d are possible", len(p.Hosts), maxSites)
	}
	return nil
}
