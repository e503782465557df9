package xlcfg

import (
	"regexp"
	"strings"
)

// The kinds of tokens. The kind of a punctuation mark is the character itself.
const (
	end    rune = 0
	word   rune = 'w'
	quoted rune = '"'
)

type token struct {
	kind rune
	text string
	line int
}

// delimiters are the characters that end a word.
const delimiters = " \t\r\n;,[]=+#'\""

// next returns the next token.
func (p *parser) next() token {
	for p.rest != "" {
		switch first := p.rest[0]; {
		case first == ' ' || first == '\t':
			p.rest = p.rest[1:]
		case first == '\r':
			p.tolerate(p.line, "the line ends with a carriage return; save the file with Unix line ends")
			p.rest = p.rest[1:]
		case first == '#':
			p.take(word, p.until("\n"))
		case first == '\n':
			t := p.take('\n', 1)
			p.line++
			return t
		case first == '\'' || first == '"':
			return p.quoted(first)
		case strings.IndexByte(delimiters, first) >= 0:
			return p.take(rune(first), 1)
		default:
			return p.take(word, p.until(delimiters))
		}
	}
	return token{kind: end, line: p.line}
}

// until returns how many bytes come before the first of some characters, or before the end.
func (p *parser) until(characters string) int {
	if n := strings.IndexAny(p.rest, characters); n >= 0 {
		return n
	}
	return len(p.rest)
}

// take makes a token of the next n bytes.
func (p *parser) take(kind rune, n int) token {
	t := token{kind, p.rest[:n], p.line}
	p.rest = p.rest[n:]
	return t
}

// quoted reads a string, which has to end in the line in which it begins.
func (p *parser) quoted(mark byte) token {
	for i := 1; i < len(p.rest) && p.rest[i] != '\n'; i++ {
		switch {
		case p.rest[i] == mark:
			t := p.take(quoted, i+1)
			t.text = p.unescape(t.text[1:i])
			return t
		case p.rest[i] == '\\' && !strings.HasPrefix(p.rest[i+1:], "\n"):
			i++
		}
	}
	return p.take('\'', 1)
}

// What may follow a backslash, and what it stands for.
const (
	escapes = `\'"abfnrtv`
	escaped = "\\'\"\a\b\f\n\r\t\v"
)

// octalEscape is what xl takes for a character in octal. It drops that character.
var octalEscape = regexp.MustCompile(`^[0-7](?:[0-9]{2,3}|[ \t\v\f\r+-][0-9]{1,2}|[ \t\v\f\r][ \t\v\f\r+-][0-9])`)

// unescape returns the value of a string in which no backslash is the last character.
func (p *parser) unescape(text string) string {
	var value strings.Builder
	for {
		before, after, found := strings.Cut(text, `\`)
		value.WriteString(before)
		if !found {
			return value.String()
		}
		if i := strings.IndexByte(escapes, after[0]); i >= 0 {
			value.WriteByte(escaped[i])
			text = after[1:]
		} else if octal := octalEscape.FindString(after); octal != "" {
			text = after[len(octal):]
		} else {
			p.tolerate(p.line, `xl knows no escape \%c; write a backslash as \\`, after[0])
			value.WriteByte('\\')
			text = after
		}
	}
}
