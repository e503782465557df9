package xlcfg

import (
	"slices"
	"strconv"
	"strings"
)

// The functions in this file change a setting where it stands, and leave comments and layout alone. The text must be one that Parse accepts.

// span is a range of bytes in a text.
type span struct{ from, to int }

func (s span) replace(text, with string) string { return text[:s.from] + with + text[s.to:] }

// element is one value of a setting.
type element struct {
	span
	value string
	comma span // that follows it; empty: none does
}

// location is where the values that count for a setting stand: those of its last assignment with =, and of each += after that.
type location struct {
	elements []element
	bracket  int // the position after the last opening bracket; 0: it is no list
}

func locate(text, key string) (l location) {
	p := newParser(text)
	name, adds, depth := "", false, 0
	for {
		before := p.rest
		t := p.next()
		raw := strings.TrimLeft(before[:len(before)-len(p.rest)], " \t\r")
		at := span{len(text) - len(p.rest) - len(raw), len(text) - len(p.rest)}
		switch {
		case t.kind == end:
			return l
		case t.kind == '\n' || t.kind == ';':
			if depth == 0 {
				name, adds = "", false
			}
		case name == "":
			name = t.text
		case t.kind == '[':
			if depth++; name == key {
				l.bracket = at.to
			}
		case t.kind == ']':
			depth--
		case name != key:
		case t.kind == '+':
			adds = true
		case t.kind == '=':
			if !adds {
				l = location{}
			}
		case t.kind == ',':
			if n := len(l.elements); n > 0 {
				l.elements[n-1].comma = at
			}
		default:
			l.elements = append(l.elements, element{span: at, value: t.text})
		}
	}
}

func appendLine(text, line string) string {
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text + line + "\n"
}

func set(text, key, literal string) string {
	if l := locate(text, key); len(l.elements) == 1 && l.bracket == 0 {
		return l.elements[0].replace(text, literal)
	}
	return appendLine(text, key+" = "+literal)
}

// SetNumber returns a configuration in which a setting is a number.
func SetNumber(text, key string, n uint64) string { return set(text, key, strconv.FormatUint(n, 10)) }

// SetText returns a configuration in which a setting is a string.
func SetText(text, key, value string) string { return set(text, key, Quote(value)) }

// EditList returns a configuration in which each value of a list is what edit returns for it, or is removed. edit gets the last one first.
func EditList(text, key string, edit func(i int, value string) (edited string, keep bool)) string {
	for i, e := range slices.Backward(locate(text, key).elements) {
		switch value, keep := edit(i, e.value); {
		case keep && value != e.value:
			text = e.replace(text, Quote(value))
		case !keep && e.comma != span{}:
			e.comma.to = len(text) - len(strings.TrimLeft(text[e.comma.to:], " "))
			text = e.replace(e.comma.replace(text, ""), "")
		case !keep:
			text = e.replace(text, "")
		}
	}
	return text
}

// AppendToList returns a configuration with another value at the end of a list.
func AppendToList(text, key, value string) string {
	switch l := locate(text, key); {
	case l.bracket == 0:
		return appendLine(text, key+" = [ "+Quote(value)+" ]")
	case len(l.elements) == 0:
		return span{l.bracket, l.bracket}.replace(text, " "+Quote(value))
	default:
		last := l.elements[len(l.elements)-1].to
		return span{last, last}.replace(text, ", "+Quote(value))
	}
}
