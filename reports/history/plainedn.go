package history

import "olympos.io/encoding/edn"

// plain reads the EDN that histories consist of: keywords, integers, texts without escapes, and pairs of these. Whatever else it
// meets it leaves to package edn, which knows everything and is far slower: see BenchmarkEDN.
type plain struct {
	text []byte
	at   int
}

// blank moves to the next thing and returns its first byte, or 0 at the end.
func (p *plain) blank() byte {
	for ; p.at < len(p.text); p.at++ {
		switch c := p.text[p.at]; c {
		case ' ', ',', '\t', '\n', '\r':
		default:
			return c
		}
	}
	return 0
}

// accept takes the given byte if it comes next.
func (p *plain) accept(c byte) bool {
	if p.blank() != c {
		return false
	}
	p.at++
	return true
}

// token takes letters, digits and the signs within names and numbers.
func (p *plain) token() []byte {
	begin := p.at
	for ; p.at < len(p.text); p.at++ {
		c := p.text[p.at]
		if c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.' || c == '?' || c == '!' {
			continue
		}
		switch c {
		case ' ', ',', '\t', '\n', '\r', '}', ']', ')':
			return p.text[begin:p.at]
		}
		return nil
	}
	return p.text[begin:]
}

// keyword takes a keyword and returns it without its colon, or nothing if none comes next.
func (p *plain) keyword() []byte {
	if !p.accept(':') || p.at == len(p.text) || p.text[p.at]|0x20 < 'a' || p.text[p.at]|0x20 > 'z' {
		return nil
	}
	return p.token()
}

// number takes an integer, or nil, which is Nil.
func (p *plain) number() (int64, bool) {
	p.blank()
	digits := p.token()
	if string(digits) == "nil" {
		return Nil, true
	}
	negative := len(digits) > 0 && digits[0] == '-'
	if negative {
		digits = digits[1:]
	}
	if len(digits) == 0 || len(digits) > 18 || digits[0] == '0' && (len(digits) > 1 || negative) {
		return 0, false
	}
	value := int64(0)
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		value = value*10 + int64(c-'0')
	}
	if negative {
		value = -value
	}
	return value, true
}

// scalar takes a text or a keyword.
func (p *plain) scalar() (any, bool) {
	if p.blank() == ':' {
		word := p.keyword()
		return edn.Keyword(word), len(word) > 0
	}
	p.at++ // the quotation mark
	for begin := p.at; p.at < len(p.text); p.at++ {
		switch p.text[p.at] {
		case '\\':
			return nil, false
		case '"':
			p.at++
			return string(p.text[begin : p.at-1]), true
		}
	}
	return nil, false
}

// value takes a value into an entry.
func (p *plain) value(s *entries, e *entry) (ok bool) {
	switch p.blank() {
	case '"', ':':
		value, ok := p.scalar()
		if ok {
			s.setValue(e, value)
		}
		return ok
	case '[':
		p.at++
		e.shape = double
		if e.numbers[0], ok = p.number(); !ok {
			return false
		}
		inner := p.accept('[')
		if e.numbers[1], ok = p.number(); !ok {
			return false
		}
		if inner {
			e.shape = triple
			if e.numbers[2], ok = p.number(); !ok || !p.accept(']') {
				return false
			}
		}
		return p.accept(']')
	}
	e.numbers[0], ok = p.number()
	e.shape = single
	if e.numbers[0] == Nil {
		e.shape = empty
	}
	return ok
}

// skip takes a value that nobody wants.
func (p *plain) skip() bool {
	for depth := 0; ; {
		switch p.blank() {
		case '"', ':':
			if _, ok := p.scalar(); !ok {
				return false
			}
		case '[', '{', '(':
			p.at++
			depth++
			continue
		case ']', '}', ')':
			if depth == 0 {
				return false
			}
			p.at++
			depth--
		default:
			begin := p.at
			word := p.token()
			if len(word) == 0 {
				return false
			}
			if word[0]|0x20 >= 'a' {
				break
			}
			p.at = begin
			if _, ok := p.number(); !ok {
				return false // only package edn knows whether it is one
			}
		}
		if depth == 0 {
			return true
		}
	}
}

// operation takes the map of one event. What it took is only good if it reports true.
func (p *plain) operation(s *entries, e *entry) bool {
	if !p.accept('{') {
		return false
	}
	var process, kind, function bool
	for !p.accept('}') {
		name, ok := p.keyword(), true
		if len(name) == 0 {
			return false
		}
		switch string(name) {
		case "process":
			if process = true; p.blank() == ':' {
				e.nemesis, ok = true, len(p.keyword()) > 0
			} else {
				e.process, ok = p.number()
				ok = ok && e.process != Nil
			}
		case "type":
			word := p.keyword()
			kind, ok = true, len(word) > 0
			e.kind = s.word(word)
		case "f":
			word := p.keyword()
			function, ok = true, len(word) > 0
			e.function = s.word(word)
		case "time":
			e.time, ok = p.number()
			ok = ok && e.time != Nil
		case "key":
			ok = p.key(s, e)
		case "value":
			ok = p.value(s, e)
		default:
			ok = p.skip()
		}
		if !ok {
			return false
		}
	}
	return process && kind && function && p.blank() == 0
}

func (p *plain) key(s *entries, e *entry) bool {
	if c := p.blank(); c == '"' || c == ':' {
		key, ok := p.scalar()
		s.setKey(e, key)
		return ok
	}
	key, ok := p.number()
	s.setKey(e, key)
	return ok && key != Nil
}
