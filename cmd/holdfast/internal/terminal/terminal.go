// Package terminal keeps text from controlling the terminal that it is printed on, and tells whether a command was typed there.
//
// What the commands print quotes backups, archives, configurations and guests. With a control character such text could erase or
// reorder the lines that an operator reads before confirming. So all output is escaped, and the few places that move the cursor or
// write data ask for the raw stream. The package has no state.
package terminal

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Escape replaces each character that is neither printable, a tab nor the end of a line with its code, as in \u001b. JSON and TOML
// read that as the same character. Bytes that are not UTF-8 become U+FFFD.
func Escape(text string) string {
	var escaped strings.Builder
	for i, r := range text {
		if unicode.IsGraphic(r) || r == '\t' || r == '\n' || strings.HasPrefix(text[i:], "\r\n") {
			escaped.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	return escaped.String()
}

type writer struct {
	raw    io.Writer
	colour bool
}

// Escaping returns a writer that escapes its text. A write must not end within a character. With colour, it passes the codes for
// colours other than black and white, with which nothing can be hidden.
func Escaping(w io.Writer, colour bool) io.Writer { return writer{w, colour} }

var colourCode = regexp.MustCompile(`\x1b\[(?:0|3[1-6])m`)

func (w writer) Write(b []byte) (int, error) {
	var text strings.Builder
	done := 0
	if w.colour {
		for _, code := range colourCode.FindAllIndex(b, -1) {
			text.WriteString(Escape(string(b[done:code[0]])))
			text.Write(b[code[0]:code[1]])
			done = code[1]
		}
	}
	if _, err := io.WriteString(w.raw, text.String()+Escape(string(b[done:]))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Raw returns the stream behind a writer from Escaping, and any other writer as it is.
func Raw(w io.Writer) io.Writer {
	if escaping, is := w.(writer); is {
		return escaping.raw
	}
	return w
}

// ReplaceLine erases the line of the cursor, and prints a text in its place.
func ReplaceLine(w io.Writer, text string) { fmt.Fprint(Raw(w), "\r\x1b[K"+Escape(text)) }

// ClearScreen erases the screen, and moves the cursor to its top.
func ClearScreen(w io.Writer) { fmt.Fprint(Raw(w), "\x1b[H\x1b[2J") }
