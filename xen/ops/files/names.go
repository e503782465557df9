package files

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"connectrpc.com/connect"
)

// A guest's names are any bytes but NUL. They leave this package only through escape, and reach guestfish only through quote.

// escape returns printable UTF-8 that unescape turns back into the same bytes.
func escape(raw string) string {
	var text strings.Builder
	for len(raw) > 0 {
		r, size := utf8.DecodeRuneInString(raw)
		switch {
		case r == '\\':
			text.WriteString(`\\`)
		case r != utf8.RuneError && unicode.IsPrint(r):
			text.WriteRune(r)
		default:
			for _, b := range []byte(raw[:size]) {
				fmt.Fprintf(&text, `\x%02x`, b)
			}
		}
		raw = raw[size:]
	}
	return text.String()
}

func unescape(text string) (string, error) {
	var raw strings.Builder
	for rest := text; rest != ""; {
		switch {
		case rest[0] != '\\' && rest[0] != 0:
			raw.WriteByte(rest[0])
			rest = rest[1:]
		case strings.HasPrefix(rest, `\\`):
			raw.WriteByte('\\')
			rest = rest[2:]
		default:
			b, _, tail, err := strconv.UnquoteChar(rest, 0)
			if !strings.HasPrefix(rest, `\x`) || err != nil || b == 0 {
				return "", refuse(connect.CodeInvalidArgument,
					`%.300q is not a valid path. Separate folders with /, and write a backslash as \\ and any other byte as \x01 to \xff`, text)
			}
			raw.WriteByte(byte(b))
			rest = tail
		}
	}
	return raw.String(), nil
}

// parsePath returns the bytes of a path of the API, as a clean absolute path.
func parsePath(text string) (string, error) {
	raw, err := unescape(text)
	return path.Clean("/" + raw), err
}

// quote returns one argument of a command of guestfish, with nothing in it that its syntax gives a meaning. See QUOTING in guestfish(1).
func quote(raw string) string {
	text := []byte{'"'}
	for _, b := range []byte(raw) {
		text = fmt.Appendf(text, `\x%02x`, b)
	}
	return string(append(text, '"'))
}
