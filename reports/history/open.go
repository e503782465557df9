package history

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"holdfast/reports/textfile"
)

// sniffBytes is how much of a file is looked at to tell its format.
const sniffBytes = 4096

// Options say what the files of other tools leave open. The zero value is right for most.
type Options struct {
	Locks Locks
}

// Open reads a history from a file in any known format. It tells the format from
// the content and never from the name.
func Open(path string) (*History, error) { return Options{}.Open(path) }

// DecodeAny reads a history in any known format: Holdfast's own, Jepsen's log
// and history.txt, EDN of Jepsen and Knossos, EDN key-value logs. The name is used in errors
// only. Bad input yields one *ParseError and no history.
func DecodeAny(name string, r io.Reader) (*History, error) { return Options{}.DecodeAny(name, r) }

// Open is the function Open with options.
func (o Options) Open(path string) (*History, error) {
	if err := tooLong(path); err != nil {
		return nil, err
	}
	f, err := textfile.Open(path)
	if err != nil {
		return nil, fmt.Errorf("history %s cannot be read: %w", path, err)
	}
	defer func() { _ = f.Close() }() // only read from: nothing can get lost
	return o.decode(path, f)
}

// DecodeAny is the function DecodeAny with options.
func (o Options) DecodeAny(name string, r io.Reader) (*History, error) {
	return o.decode(name, textfile.NewReader(r))
}

func (o Options) decode(name string, r io.Reader) (*History, error) {
	in := bufio.NewReaderSize(r, sniffBytes)
	head, err := in.Peek(sniffBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	text := bytes.TrimLeft(head, " \t\n,")
	line := firstLine(text)
	fail := func(found, expected string) error {
		return &ParseError{File: name, Line: 1, Found: found, Expected: expected}
	}
	switch {
	case len(text) == 0:
		return nil, emptyFile(name)
	case bytes.HasPrefix(text, []byte("scenario ")) || bytes.Contains(text, []byte("\nscenario ")):
		return nil, fail("a scenario script", `a history; "holdfast replay" and "holdfast certify" run scripts`)
	case begins(text, `[{"`):
		return nil, fail("a JSON array", `one JSON object in each line, as "jq -c '.[]'" writes them`)
	case begins(text, `{"`):
		return Decode(name, in)
	case bytes.HasPrefix(text, oldLogger):
		return o.decodeLines(name, in, oldLogLine, true)
	case isOperation(line):
		return o.decodeLines(name, in, historyLine(), false)
	case strings.IndexByte("{[(#;", text[0]) >= 0:
		return o.decodeEDN(name, in)
	case bytes.Contains(text, newLogger) || bytes.Contains(line, []byte("] jepsen.")):
		return o.decodeLines(name, in, newLogLine, false)
	case begins(text, `"`) && bytes.Contains(line, []byte("\t")):
		return nil, fail("cells in quotes, as a spreadsheet saves them", "the same text with tabs and without quotes")
	case bytes.HasPrefix(text, []byte{0x1f, 0x8b}) || bytes.HasPrefix(text, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		return nil, &ParseError{File: name, Line: 1, Column: 1, Found: "a compressed file", Expected: "the history unpacked"}
	case bytes.IndexByte(text, 0) >= 0:
		return nil, fail(excerpt(line), "a history: "+textfile.Binary)
	default:
		return nil, fail(excerpt(line), `a history: a {"holdfast_history" header, Jepsen's history.edn, history.txt or jepsen.log, or EDN maps of operations; reports/history/README.md shows how to write one`)
	}
}

// begins reports whether text begins with the given signs, with or without blanks between them.
func begins(text []byte, signs string) bool {
	for _, sign := range []byte(signs) {
		if text = bytes.TrimLeft(text, " \t\n"); len(text) == 0 || text[0] != sign {
			return false
		}
		text = text[1:]
	}
	return true
}

// callBytes is the least that an operation takes in the files of other tools.
const callBytes = 30

// tooLong refuses a file that has too many operations before its beginning is read into memory. It looks for calls only in files that
// are large enough.
func tooLong(path string) error {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() < MaxOperations*callBytes {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil // the reader says so
	}
	defer func() { _ = f.Close() }()
	if moreCalls(f, MaxOperations) {
		return tooManyOperations(path, 0)
	}
	return nil
}

// moreCalls reports whether a text of another tool has more calls than most.
func moreCalls(r io.Reader, most int) bool {
	call := []byte(":invoke")
	block, kept, calls := make([]byte, 1<<20), 0, 0
	for {
		n, err := io.ReadFull(r, block[kept:])
		if calls += bytes.Count(block[:kept+n], call); calls > most {
			return true
		}
		if err != nil {
			return false // also if it cannot be read, which the reader says
		}
		kept = copy(block, block[len(block)-len(call)+1:]) // a call may lie across the border
	}
}

func firstLine(text []byte) []byte {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	return line
}
