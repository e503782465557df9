package history

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// Jepsen writes an operation as process, type, function and value, with a tab between them, and the error at the end if there is one.
// Such lines make its history.txt. Its log has them behind the name of the logger, among lines of others.

var (
	oldLogger = []byte("INFO")
	newLogger = []byte("jepsen.util: ")
)

// DecodeJepsenLog reads the log lines that Jepsen's etcd test printed:
//
//	INFO  jepsen.util - 3 :invoke :cas [4 3]
//
// The file must hold such lines only. A cas that ended :fail did not match
// (Refused); any other :fail had no effect; :info, or no end at all, is unknown.
// The name is used in errors only. Bad input yields one *ParseError.
func DecodeJepsenLog(name string, r io.Reader) (*History, error) {
	return Options{}.decodeLines(name, r, oldLogLine, true)
}

// lineKind finds the operation in a line: the rest of the line from column on, or nothing if the line is somebody else's.
type lineKind func(line []byte) (rest []byte, column int, err error)

func (o Options) decodeLines(name string, r io.Reader, find lineKind, casFailRefused bool) (*History, error) {
	lines := newLineReader(name, r)
	b := newBuilder(name, o)
	b.casFailRefused = casFailRefused
	for {
		text, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		rest, column, err := find(text)
		if err == nil && rest == nil {
			continue
		}
		e := entry{line: int32(lines.line)}
		if err == nil {
			err = b.readLine(&e, rest, column)
		}
		if err != nil {
			return nil, lines.locate(err)
		}
		if err := b.take(e); err != nil {
			return nil, err
		}
	}
	return b.build()
}

// oldLogLine finds the operation in a line of Jepsen's first etcd test, whose logs held nothing else.
func oldLogLine(line []byte) ([]byte, int, error) {
	words := words{text: line}
	level, logger, dash := words.next(), words.next(), words.next()
	switch {
	case len(level) == 0:
		return nil, 0, nil
	case !bytes.Equal(level, oldLogger) || string(logger) != "jepsen.util":
		return nil, 0, &problem{1, excerpt(line), "a line that begins with INFO jepsen.util -"}
	case len(dash) == 0:
		return nil, 0, &problem{len(line) + 1, "the end of the line", "INFO jepsen.util - process :type :function value; the file may be truncated"}
	}
	return line[words.at:], words.at, nil
}

// newLogLine finds the operation in a line of jepsen.log, where it stands behind time, level and thread.
func newLogLine(line []byte) ([]byte, int, error) {
	at := bytes.Index(line, newLogger)
	if at < 0 {
		return nil, 0, nil
	}
	at += len(newLogger)
	if rest := line[at:]; isOperation(rest) {
		return rest, at, nil
	}
	return nil, 0, nil
}

// historyLine finds the operation in a line of history.txt. An error message may go on in lines of its own.
func historyLine() lineKind {
	message := false
	return func(line []byte) ([]byte, int, error) {
		if isOperation(line) {
			message = bytes.Count(line, []byte("\t")) > 3
			return line, 0, nil
		}
		if len(bytes.TrimSpace(line)) == 0 || message {
			return nil, 0, nil
		}
		return nil, 0, &problem{1, excerpt(line), "process, :type, :function and value, with tabs between them"}
	}
}

// isOperation reports whether text begins with a process and a type.
func isOperation(text []byte) bool {
	words := words{text: text}
	process, kind := words.next(), words.next()
	_, err := strconv.ParseInt(string(process), 10, 64)
	return len(kind) > 0 && kind[0] == ':' && (err == nil || process[0] == ':')
}

// words hands out the words of a line, which blanks separate.
type words struct {
	text []byte
	at   int
}

func (w *words) next() []byte {
	w.blanks()
	begin := w.at
	for w.at < len(w.text) && w.text[w.at] != ' ' && w.text[w.at] != '\t' {
		w.at++
	}
	return w.text[begin:w.at]
}

func (w *words) blanks() {
	for w.at < len(w.text) && (w.text[w.at] == ' ' || w.text[w.at] == '\t') {
		w.at++
	}
}

// readLine reads an operation as Jepsen prints it; before is how much of the line precedes it.
func (b *builder) readLine(e *entry, text []byte, before int) error {
	words := words{text: text}
	fail := func(word []byte, found, expected string) error {
		return &problem{before + words.at - len(word) + 1, found, expected}
	}
	process := words.next()
	if e.nemesis = len(process) > 0 && process[0] == ':'; !e.nemesis {
		number, err := strconv.ParseInt(string(process), 10, 64)
		if err != nil && len(process) > 0 {
			return fail(process, "process "+excerpt(process), "an integer or :nemesis")
		}
		e.process = number
	}
	for _, to := range []*uint32{&e.kind, &e.function} {
		word := words.next()
		if len(word) > 0 && word[0] != ':' {
			return fail(word, excerpt(word), "a keyword that begins with a colon")
		}
		*to = b.word(bytes.TrimPrefix(word, []byte(":")))
	}
	words.blanks()
	value := text[words.at:]
	if len(value) == 0 {
		return &problem{before + len(text) + 1, "the end of the line", "process :type :function value; the file may be truncated"}
	}
	value, _, _ = bytes.Cut(value, []byte("\t")) // then comes an error
	value = bytes.TrimSpace(value)
	decoded, err := decodeEDN(value)
	if kind := b.words[e.kind]; err != nil && !e.nemesis && (kind == "invoke" || kind == "ok") {
		return fail(nil, fmt.Sprintf("value %s (%v)", excerpt(value), err), "nil, a number, a text or a list in brackets")
	}
	b.setValue(e, decoded)
	return nil
}
