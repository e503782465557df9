// Package tomlerror words the errors of the TOML library for the people who wrote the file. It has no state.
package tomlerror

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
)

// wrongType matches the library's message about a value, which names Go's types and not the key.
var wrongType = regexp.MustCompile(`^cannot decode TOML .* into (?:.* of type )?\*?(\S+)$`)

// expected has the values that a Go type takes.
var expected = map[string]string{
	"int":    "a whole number, without quotes",
	"bool":   "true or false, without quotes",
	"string": "one value in quotes",
}

// Explain returns the offset in bytes at which decoding a text has failed, and the mistake.
func Explain(text string, err error) (offset int, reason string) {
	reason = strings.TrimPrefix(err.Error(), "toml: ")
	wrong, known := errors.AsType[*toml.DecodeError](err)
	if !known {
		return 0, reason
	}
	line, column := wrong.Position()
	for range line - 1 {
		offset += strings.IndexByte(text[offset:], '\n') + 1
	}
	offset = min(offset+column-1, len(text))

	// The library names only the first byte of such a character, which word processors and web pages put in.
	if r, _ := utf8.DecodeRuneInString(text[offset:]); r >= utf8.RuneSelf && r != utf8.RuneError && !strings.Contains(reason, "escape") {
		return offset, fmt.Sprintf("found %q (%U) outside quotes; use plain spaces and straight quotes", r, r)
	}
	if found := wrongType.FindStringSubmatch(reason); found != nil && expected[found[1]] != "" && len(wrong.Key()) > 0 {
		return offset, strings.Join(wrong.Key(), ".") + " takes " + expected[found[1]]
	}
	return offset, reason
}

// Position returns the line and the column of an offset. Both begin at 1, and a column counts characters.
func Position(text string, offset int) (line, column int) {
	before := text[:offset]
	return strings.Count(before, "\n") + 1, utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]) + 1
}
