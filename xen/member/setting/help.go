package setting

import (
	"fmt"
	"strings"
)

// String names a scope as operators do, such as "VM or group".
func (s Scope) String() string {
	var nouns []string
	for i, noun := range []string{"VM", "group", "host", "pool"} {
		if s&(VM>>i) != 0 {
			nouns = append(nouns, noun)
		}
	}
	return strings.Replace(strings.Join(nouns, " or "), " or ", ", ", max(0, len(nouns)-2))
}

// Help lists the settings of some scopes for a command's help. Each group of them begins with an empty line.
func Help(scopes Scope) string {
	const indent, width = 21, 118
	var b strings.Builder
	var last Scope
	for _, s := range In(scopes) {
		if s.Scope != last {
			fmt.Fprintf(&b, "\n\nFor a %v:", s.Scope)
		}
		last = s.Scope
		text := s.Help + " Values: " + s.Type.Range + "."
		if s.Default != "" {
			text += " Default: " + s.Default + "."
		}
		line := fmt.Sprintf("  %-*s", indent-2, s.Name)
		if len(line) > indent { // the name has a line of its own
			b.WriteString("\n" + line)
			line = strings.Repeat(" ", indent)
		}
		for word := range strings.FieldsSeq(text) {
			if len(line)+len(word) >= width {
				b.WriteString("\n" + line)
				line = strings.Repeat(" ", indent)
			}
			line += " " + word
		}
		b.WriteString("\n" + line)
	}
	return b.String()
}
