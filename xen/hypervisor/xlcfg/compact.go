package xlcfg

import (
	"slices"
	"strings"
)

// statement is one assignment.
type statement struct {
	span // from its name to the end of its value
	name string
	adds bool // with +=
}

// Compact returns a configuration without the assignments that a later one overrides, and the sorted names of their settings. It
// means the same to xl. A text that Parse refuses is returned as it is.
func Compact(text string) (compacted string, overridden []string) {
	p := newParser(text)
	if p.file() != nil {
		return text, nil
	}
	assignedLater := map[string]bool{}
	for _, s := range slices.Backward(p.statements) {
		if assignedLater[s.name] {
			text = s.remove(text)
			overridden = append(overridden, s.name)
		} else if !s.adds {
			assignedLater[s.name] = true
		}
	}
	slices.Sort(overridden)
	return text, slices.Compact(overridden)
}

// remove returns a text without the statement, and without its line if nothing else is on that.
func (s statement) remove(text string) string {
	before, after := text[:s.from], strings.TrimLeft(text[s.to:], " \t;")
	unindented := strings.TrimRight(before, " \t")
	beginsLine := unindented == "" || strings.HasSuffix(unindented, "\n")
	if beginsLine && strings.HasPrefix(after, "\n") {
		return unindented + after[1:]
	}
	return before + after
}
