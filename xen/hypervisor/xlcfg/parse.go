package xlcfg

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Parse reads a configuration. Errors wrap ErrSyntax.
func Parse(text string) (Config, error) {
	p := newParser(text)
	if err := p.file(); err != nil {
		return nil, err
	}
	c := Config{}
	for key, s := range p.settings {
		c[key] = s.values
	}
	return c, nil
}

// setting is the value of one name, with what Check has to know of its form.
type setting struct {
	values []string // of lists in lists there are only the values
	line   int
	list   bool
	nested bool // the list holds a list
	added  bool // with +=
}

// parser follows the grammar of libxlu_cfg_y.y and libxlu_cfg_l.l in Xen's tools/libs/util.
type parser struct {
	size       int // of the whole text
	rest       string
	line       int
	settings   map[string]setting
	statements []statement
	mistake    error // the first one that xl rejects and Parse tolerates
}

func newParser(text string) *parser {
	return &parser{size: len(text), rest: text, line: 1, settings: map[string]setting{}}
}

// offset returns how many bytes have been read.
func (p *parser) offset() int { return p.size - len(p.rest) }

func errorAt(line int, format string, args ...any) error {
	return fmt.Errorf("%w: line %d: %s", ErrSyntax, line, fmt.Sprintf(format, args...))
}

func (p *parser) tolerate(line int, format string, args ...any) {
	if p.mistake == nil {
		p.mistake = errorAt(line, format, args...)
	}
}

func unexpected(found token, want string) error {
	what := strconv.Quote(found.text)
	switch found.kind {
	case end:
		what = "the end"
	case '\n':
		what = "the end of the line"
	case '\'':
		what = "a string without its closing " + found.text
	}
	return errorAt(found.line, "%s in place of %s", what, want)
}

func (p *parser) file() error {
	for {
		switch t := p.next(); t.kind {
		case end:
			return nil
		case '\n', ';':
		case word:
			if err := p.assignment(t); err != nil {
				return err
			}
		default:
			return unexpected(t, "the name of a setting")
		}
	}
}

var (
	settingName = regexp.MustCompile(`^[a-z][._0-9a-z]*$`)
	bareNumber  = regexp.MustCompile(`^[0-9][0-9a-fx]*$`)
)

// assignment reads the rest of a statement that begins with a name.
func (p *parser) assignment(name token) error {
	var s setting
	from := p.offset() - len(name.text)
	t := p.next()
	if t.kind == '+' {
		if !strings.HasPrefix(p.rest, "=") {
			p.tolerate(t.line, "+ without = directly after it")
		}
		s.added, t = true, p.next()
	}
	if t.kind != '=' {
		return unexpected(t, "=")
	}
	if !settingName.MatchString(name.text) {
		p.tolerate(name.line, "%q is not a valid setting name: names have lower-case letters, digits, _ and .", name.text)
	}
	t = p.next()
	s.line, s.list = name.line, t.kind == '['
	if err := p.value(t, &s, 0); err != nil {
		return err
	}
	p.store(name.text, s)
	p.statements = append(p.statements, statement{span{from, p.offset()}, name.text, s.added})
	if t = p.next(); t.kind != '\n' && t.kind != ';' && t.kind != end {
		return unexpected(t, "a new line")
	}
	return nil
}

// store records a setting. The operator += joins two strings, or two lists.
func (p *parser) store(name string, s setting) {
	if old, there := p.settings[name]; there && s.added {
		if old.list != s.list {
			p.tolerate(s.line, "+= cannot join a list and a single value of %s", name)
		}
		if old.list || s.list {
			s.values, s.list, s.nested = append(old.values, s.values...), true, old.nested || s.nested
		} else {
			s.values[0] = old.values[0] + s.values[0]
		}
	}
	p.settings[name] = s
}

// maxDepth is how deeply lists may nest. No setting of xl has more than two levels.
const maxDepth = 8

// value adds the value that begins with a token to a setting.
func (p *parser) value(t token, s *setting, depth int) error {
	switch {
	case t.kind == '[' && depth < maxDepth:
		s.nested = s.nested || depth > 0
		return p.list(s, depth+1)
	case t.kind != word && t.kind != quoted:
		return unexpected(t, "a value")
	case t.kind == word && !bareNumber.MatchString(t.text):
		p.tolerate(t.line, "%s is neither a number nor a string in straight quotes", t.text)
	}
	s.values = append(s.values, t.text)
	return nil
}

// list reads what follows an opening bracket.
func (p *parser) list(s *setting, depth int) error {
	if s.values == nil {
		s.values = []string{}
	}
	for afterValue := false; ; {
		switch t := p.next(); t.kind {
		case ']':
			return nil
		case '\n':
		case ';':
			p.tolerate(t.line, "a semicolon in a list")
		case ',':
			if !afterValue {
				p.tolerate(t.line, "a comma without a value before it")
			}
			afterValue = false
		default:
			if afterValue && t.kind != end {
				p.tolerate(t.line, "a comma or ] is missing before %q", t.text)
			}
			if err := p.value(t, s, depth); err != nil {
				return err
			}
			afterValue = true
		}
	}
}
