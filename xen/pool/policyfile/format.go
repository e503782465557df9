package policyfile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Format returns a file from which Parse reads the same policies.
func (p *Policies) Format() string {
	var file strings.Builder
	members := p.members()
	for _, kind := range Kinds() {
		for _, name := range p.Names(kind) {
			if body := p.formatTable(kind, name, members); body != "" {
				fmt.Fprintf(&file, "\n[%s.%s]\n%s", kind, formatKey(name), body)
			}
		}
	}
	for _, rule := range p.Apart {
		fmt.Fprintf(&file, "\n[[%s]]\n%s = %s\n", tableApart, fieldVMs, formatList(rule.VMs))
		if rule.Copies {
			fmt.Fprintf(&file, "%s = true\n", fieldCopies)
		}
	}
	return strings.TrimPrefix(file.String(), "\n")
}

func (p *Policies) formatTable(kind Kind, name string, members map[string][]string) (body string) {
	if kind == Group {
		body = fmt.Sprintf("%s = %s\n", fieldVMs, formatList(members[name]))
	}
	for _, key := range keysOf(kind) {
		switch value := p.Of(kind, name)[key]; {
		case value == "" || key == keyGroup: // the group lists its VMs
		case key == keyStartOrder || strings.Contains(key, "-keep"):
			body += fmt.Sprintf("%s = %s\n", key, value)
		default:
			body += fmt.Sprintf("%s = %s\n", key, quote(value))
		}
	}
	return body
}

func formatList(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = quote(name)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

var bareKey = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func formatKey(name string) string {
	if bareKey.MatchString(name) {
		return name
	}
	return quote(name)
}

// quote returns a basic string of TOML, which lacks some of Go's escapes.
func quote(text string) string {
	quoted := []byte{'"'}
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			quoted = append(quoted, '\\', byte(r))
		case unicode.IsControl(r):
			quoted = fmt.Appendf(quoted, `\u%04X`, r)
		default:
			quoted = append(quoted, string(r)...)
		}
	}
	return string(quoted) + `"`
}
