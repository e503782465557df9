// Package textfile opens text as people save it. Editors, PowerShell and spreadsheets begin a file with a byte-order
// mark, write it in UTF-16, and end lines in the way of Windows. Readers of files that people edit or pass on go
// through here. So what they get is always UTF-8 whose lines end with a line feed.
//
// The package guesses nothing. Text without a mark is handed on as it is; a NUL byte in it is for the reader to refuse, with Binary
// as the reason.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// Stdin is the name of a file that stands for standard input.
const Stdin = "-"

// Binary says what a NUL byte means, and what to do.
const Binary = "text; the file is binary, was damaged by a crash, or is UTF-16 without a byte-order mark: save it as UTF-8"

// Open opens the file of that name, or standard input. Its error has no name in it: the caller knows what the file is for.
func Open(name string) (io.ReadCloser, error) {
	f := os.Stdin
	if name != Stdin {
		var err error
		if f, err = os.Open(name); err != nil {
			return nil, reason(err)
		}
	}
	return struct {
		io.Reader
		io.Closer
	}{NewReader(f), f}, nil
}

// Read returns the whole text of a file, or of standard input, of up to 64 MiB. Plain tells that the file holds exactly this text.
func Read(name string) (text string, plain bool, err error) { return read(name, 64<<20) }

// ReadConfig is like Read for a configuration file, of up to 256 KiB. Those are read in dom0, where a disk image that was named by
// mistake must not use up the memory.
func ReadConfig(name string) (string, error) {
	text, _, err := read(name, 256<<10)
	return text, err
}

func read(name string, limit int) (text string, plain bool, err error) {
	f := os.Stdin
	if name != Stdin {
		if f, err = os.Open(name); err != nil {
			return "", false, reason(err)
		}
		defer func() { _ = f.Close() }() // only read from: nothing can get lost
	}
	saved, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return "", false, reason(err)
	}
	if len(saved) > limit {
		return "", false, fmt.Errorf("it is larger than %d KiB", limit>>10)
	}
	var clean strings.Builder
	clean.Grow(len(saved))
	_, err = io.Copy(&clean, NewReader(bytes.NewReader(saved)))
	return clean.String(), clean.String() == string(saved), err
}

// reason leaves out the name and the system call, which say nothing to the person who gave the name.
func reason(err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		return p.Err
	}
	return err
}

// NewReader returns the text of r without a mark, in UTF-8, with a line feed at the end of each line.
func NewReader(r io.Reader) io.Reader {
	in := bufio.NewReaderSize(r, 1<<16)
	head, _ := in.Peek(3) // an error comes again with the first read
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, _ = in.Discard(3)
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return &lineEnds{in: unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(in)}
	}
	return &lineEnds{in: in}
}

// lineEnds makes a line feed of a carriage return, and of one with a line feed behind it.
type lineEnds struct {
	in       io.Reader
	returned bool // the byte read last was a carriage return
}

func (l *lineEnds) Read(p []byte) (int, error) {
	for {
		n, err := l.in.Read(p)
		kept := l.clean(p[:n])
		if kept > 0 || err != nil || len(p) == 0 {
			return kept, err
		}
	}
}

// clean changes text in place and returns its new length.
func (l *lineEnds) clean(text []byte) int {
	if !l.returned && bytes.IndexByte(text, '\r') < 0 {
		return len(text)
	}
	kept := 0
	for _, c := range text {
		second := c == '\n' && l.returned
		l.returned = c == '\r'
		if second {
			continue
		}
		if c == '\r' {
			c = '\n'
		}
		text[kept] = c
		kept++
	}
	return kept
}
