package policyfile

import (
	"fmt"
	"maps"
	"slices"
)

// Diff returns one line for each difference: + for what is new, - for what is removed, and ~ for what changes.
func Diff(before, after *Policies) (lines []string) {
	for _, kind := range Kinds() {
		old, now := *before.table(kind), *after.table(kind)
		for _, name := range union(old, now) {
			for _, key := range union(old[name], now[name]) {
				lines = appendChange(lines, fmt.Sprintf("%s %s: %s", kind, name, key), old[name][key], now[name][key])
			}
		}
	}
	old, now := apartRules(before), apartRules(after)
	for _, rule := range union(old, now) {
		lines = appendChange(lines, rule, old[rule], now[rule])
	}
	return lines
}

func appendChange(lines []string, what, old, now string) []string {
	switch {
	case old == now:
		return lines
	case old == "":
		return append(lines, fmt.Sprintf("+ %s = %s", what, now))
	case now == "":
		return append(lines, fmt.Sprintf("- %s = %s", what, old))
	}
	return append(lines, fmt.Sprintf("~ %s = %s (was %s)", what, now, old))
}

func apartRules(p *Policies) Settings {
	rules := Settings{}
	for _, rule := range p.Apart {
		what := Separation{Apart: rule}.String()
		if rules[what] = apartHosts; rule.Copies {
			rules[what] = apartCopies
		}
	}
	return rules
}

// union returns the sorted keys of two maps.
func union[M ~map[string]V, V any](a, b M) []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(all)
	return slices.Compact(all)
}
