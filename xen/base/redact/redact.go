// Package redact removes what looks like a secret from the output of other programs. Holdfast logs no secret, but those programs may:
// a backup script names its server's URL, and xl quotes a guest's configuration. Their output must pass through here before it
// becomes part of the status, an event or a support bundle, and before it is shortened.
package redact

import (
	"bytes"
	"regexp"
)

// value matches what follows a key: a text in quotes, perhaps within a JSON string, or a word.
const value = `(?:\\".*?\\"|"[^"\n]*"|'[^'\n]*'|[^\s,"'\\]+)`

var secretPatterns = []struct {
	hint        string // in lower case; the pattern is slow, and is only tried on lines that have this
	pattern     *regexp.Regexp
	replacement string
}{
	// Invitations, and users' tokens and credentials.
	{"hf", regexp.MustCompile(`\b(hf[a-z]?\d-)[\w.=-]{16,}`), "${1}(hidden)"},
	// The user and password in any URL, and the path of a web server's. People do not escape the @ or / in a password.
	{"://", regexp.MustCompile(`(://)(?:[^\s/@":]+:[^\s"]*|[^\s/"]+)@`), "${1}(hidden)@"},
	{"://", regexp.MustCompile(`\b(https?://[^\s/?"\\]+)[/?][^\s"\\]+`), "${1}/(hidden)"},
	// A setting of xl.cfg(5), or a variable in a shell's trace.
	{"pass", regexp.MustCompile(`(?i)(pass(?:w(?:or)?d|phrase)? ?= ?)` + value), "${1}(hidden)"},
	{"secret", regexp.MustCompile(`(?i)(secret\w* ?= ?)` + value), "${1}(hidden)"},
	{"token", regexp.MustCompile(`(?i)(token ?= ?)` + value), "${1}(hidden)"},
	{"_key", regexp.MustCompile(`(?i)(_key ?= ?)` + value), "${1}(hidden)"},
	// A field in a server's answer.
	{`":`, regexp.MustCompile(`(?i)("\w*(?:password|secret|token)": ?)"(?:[^"\\\n]|\\.)*"`), `${1}"(hidden)"`},
	// The options of programs, such as curl's -u NAME:PASSWORD and smbclient's -U NAME%PASSWORD, and the header that curl -v prints.
	{"--pass", regexp.MustCompile(`(--pass(?:word|phrase)? )` + value), "${1}(hidden)"},
	{"sshpass", regexp.MustCompile(`(sshpass -p ?)` + value), "${1}(hidden)"},
	{"-u", regexp.MustCompile(`( (?:-[uU] ?|--user[ =]))(?:'[^'\n]*[:%,][^'\n]*'|[\w.@/\\][\w.@/\\-]*[:%,][^\s"]+)`), "${1}(hidden)"},
	{"authorization:", regexp.MustCompile(`(?i)(authorization: \w+ )` + value), "${1}(hidden)"},
}

// Secrets returns a copy of a text in which each secret that is recognized is replaced by "(hidden)".
func Secrets(text []byte) []byte {
	clean := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		lower := bytes.ToLower(line)
		for _, s := range secretPatterns {
			if bytes.Contains(lower, []byte(s.hint)) {
				line = s.pattern.ReplaceAll(line, []byte(s.replacement))
			}
		}
		clean = append(clean, line...)
	}
	return clean
}
