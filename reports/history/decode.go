package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

var (
	headerMembers    = []string{"holdfast_history", "model", "object", "initial", "balances", "text", "keys", "operations", "notes"}
	noteMembers      = []string{"text", "from", "to", "from_ns", "to_ns"}
	operationMembers = []string{"process", "f", "key", "arg", "status", "result", "call", "return", "call_ns", "return_ns"}
)

// Decode reads a history in Holdfast's own format. The name is used in errors only.
// Bad input yields one *ParseError and no history.
func Decode(name string, r io.Reader) (*History, error) {
	lines := newLineReader(name, r)
	text, err := lines.filled()
	if errors.Is(err, io.EOF) {
		return nil, emptyFile(name)
	}
	if err != nil {
		return nil, err
	}
	h, count, err := readHeader(text)
	if err != nil {
		return nil, lines.locate(err)
	}
	p := &operationParser{h: h, keys: make(map[string]int64, len(h.Keys)), texts: make(map[string]int64, len(h.Texts))}
	for i, key := range h.Keys {
		p.keys[key] = int64(i)
	}
	for i, text := range h.Texts {
		p.texts[text] = int64(i)
	}
	if err := p.readAll(lines, count); err != nil {
		return nil, err
	}
	if err := h.Validate(); err != nil {
		return nil, lines.locateInvalid(err)
	}
	return h, nil
}

func emptyFile(name string) error {
	return &ParseError{File: name, Found: "an empty file", Expected: "a history; the program that wrote it may have been stopped"}
}

// locate adds the file and the current line to a problem.
func (l *lineReader) locate(err error) error {
	var p *problem
	if errors.As(err, &p) {
		return l.fail(p.column, p.found, p.expected)
	}
	return err
}

// locateInvalid turns a failed validation into a place: the header is the first line with text, operation 0 the second.
func (l *lineReader) locateInvalid(err error) error {
	var op *OperationError
	line, reason := 1, err.Error()
	if errors.As(err, &op) {
		line, reason = op.Index+2, op.Reason
	}
	for _, blank := range l.blank {
		if blank <= line {
			line++
		}
	}
	found, expected := expectation(reason)
	return &ParseError{File: l.file, Line: line, Found: found, Expected: expected}
}

// expectation splits the reason of a validation into what was found and what belongs there.
func expectation(reason string) (found, expected string) {
	found, expected, stated := strings.Cut(reason, "; expected ")
	if !stated {
		expected = "what reports/history/README.md describes"
	}
	return found, expected
}

func readHeader(line []byte) (*History, int, error) {
	fields, err := objectFields(line, headerMembers)
	if err != nil && bytes.Contains(line, []byte(`"process"`)) {
		return nil, 0, &problem{1, "an operation", `the header before it: {"holdfast_history":1,"model":"register","operations":N}, where N is the number of operations`}
	}
	if err != nil {
		return nil, 0, err
	}
	version := slices.IndexFunc(fields, func(f field) bool { return f.name == "holdfast_history" })
	if version < 0 {
		return nil, 0, &problem{1, excerpt(line), `a header with "holdfast_history":` + strconv.Itoa(FormatVersion)}
	}
	if f := &fields[version]; string(f.raw) != strconv.Itoa(FormatVersion) {
		return nil, 0, &problem{f.column, "format version " + excerpt(f.raw),
			"version " + strconv.Itoa(FormatVersion) + "; read the file with the release that wrote it"}
	}
	h, count := &History{}, int64(-1)
	var initial *field
	for i := range fields {
		f := &fields[i]
		if f.name == "initial" {
			initial = f // whether it is a text stands elsewhere
		} else if err := h.setHeader(f, &count); err != nil {
			return nil, 0, err
		}
	}
	if err := h.setInitial(initial); err != nil {
		return nil, 0, err
	}
	if count < 0 {
		return nil, 0, &problem{1, `a header without "operations"`, "the number of operations in the file"}
	}
	if err := h.validateHeader(); err != nil {
		found, expected := expectation(err.Error())
		return nil, 0, &problem{1, found, expected}
	}
	return h, int(count), nil
}

// setInitial takes the first value, which is nil when the header has none: then 0 is assumed, or for texts that there is none.
func (h *History) setInitial(f *field) (err error) {
	if h.Text && h.Model != KeyValue {
		h.Text, h.Texts, h.Initial = false, []string{}, Nil
	}
	quoted := f != nil && len(f.raw) > 0 && f.raw[0] == '"'
	switch {
	case f == nil:
		h.Assumed = h.Model.HasFirstValue()
	case quoted && h.Text:
		h.InitialText, err = f.text()
	case quoted && h.Texts != nil:
		var text string
		text, err = f.text()
		h.Texts, h.Initial = []string{text}, 0
	case h.Texts != nil:
		if string(f.raw) != "null" {
			return f.wrong("a text, or null")
		}
	default:
		h.Initial, err = f.integer(true)
	}
	return err
}

func (h *History) setHeader(f *field, count *int64) (err error) {
	switch f.name {
	case "model":
		var model string
		model, err = f.text()
		h.Model = Model(model)
	case "object":
		h.Object, err = f.text()
	case "balances":
		h.Balances, err = f.integers(-1, false)
	case "text":
		if s := string(f.raw); s != "true" && s != "false" {
			return f.wrong("true or false")
		}
		h.Text = string(f.raw) == "true"
	case "keys":
		if json.Unmarshal(f.raw, &h.Keys) != nil {
			return f.wrong("a list of texts")
		}
	case "operations":
		*count, err = f.integer(false)
		if err == nil && (*count < 0 || *count > MaxOperations) {
			return f.wrong("a number from 0 to " + strconv.Itoa(MaxOperations))
		}
	case "notes":
		h.Notes, err = readNotes(f)
	}
	return err
}

func readNotes(f *field) ([]Note, error) {
	var items []json.RawMessage
	if json.Unmarshal(f.raw, &items) != nil {
		return nil, f.wrong("a list of notes")
	}
	notes := make([]Note, 0, len(items))
	for _, raw := range items {
		fields, err := objectFields(raw, noteMembers)
		if err != nil {
			return nil, f.wrong("a list of notes with the members " + strings.Join(noteMembers, ", "))
		}
		var n Note
		numbers := map[string]*int64{"from": &n.From, "to": &n.To, "from_ns": &n.FromTime, "to_ns": &n.ToTime}
		for i := range fields {
			if fields[i].name == "text" {
				n.Text, err = fields[i].text()
			} else {
				*numbers[fields[i].name], err = fields[i].integer(false)
			}
			if err != nil {
				return nil, f.wrong("notes whose text is a text and whose other members are integers")
			}
		}
		notes = append(notes, n)
	}
	return notes, nil
}

// operationParser reads the lines after the header.
type operationParser struct {
	h           *History
	keys, texts map[string]int64 // places in h.Keys and h.Texts
}

// surelyLong is a number of operations after which the count in the header is believed, and room made for all.
const surelyLong = 1 << 12

func (p *operationParser) readAll(lines *lineReader, count int) error {
	for {
		text, err := lines.filled()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if len(p.h.Operations) == count {
			return lines.fail(1, excerpt(text), fmt.Sprintf("the end of the file after the %d operations that the header announces", count))
		}
		o, err := p.operation(text)
		if err != nil {
			return lines.locate(err)
		}
		if len(p.h.Operations) == surelyLong {
			p.h.Operations = slices.Grow(p.h.Operations, count-surelyLong)
		}
		p.h.Operations = append(p.h.Operations, o)
	}
	if n := len(p.h.Operations); n < count {
		return lines.fail(0, fmt.Sprintf("the end of the file after %d operations", n),
			fmt.Sprintf("the %d that the header announces; the file may be truncated", count))
	}
	return nil
}

func (p *operationParser) operation(line []byte) (Operation, error) {
	var o Operation
	fields, err := objectFields(line, operationMembers)
	if err != nil {
		return o, err
	}
	members := make(map[string]*field, len(fields))
	for i := range fields {
		members[fields[i].name] = &fields[i]
	}
	for _, name := range []string{"process", "f", "status", "call"} {
		if members[name] == nil {
			return o, &problem{1, "an operation without " + strconv.Quote(name), "it; every operation has one"}
		}
	}
	if o.Func, err = enum[Func](members["f"], funcNames[1:]); err != nil {
		return o, members["f"].wrong(fmt.Sprintf("one of %v, as model %s has them", modelFuncs[p.h.Model], p.h.Model))
	}
	if o.Status, err = enum[Status](members["status"], statusNames[1:]); err != nil {
		return o, err
	}
	for _, n := range []struct {
		name string
		to   *int64
	}{{"process", &o.Process}, {"call", &o.Call}, {"return", &o.Return}, {"call_ns", &o.CallTime}, {"return_ns", &o.ReturnTime}} {
		if f := members[n.name]; f != nil {
			if *n.to, err = f.integer(false); err != nil {
				return o, err
			}
		}
	}
	switch {
	case members["return"] != nil:
	case o.Status == Unknown:
		o.Return = Never
	default:
		return o, &problem{1, fmt.Sprintf(`an operation without "return" that ended %s`, o.Status), `the event at which it returned, or "status":"unknown"`}
	}
	if err := p.key(&o, members["key"]); err != nil {
		return o, err
	}
	if err := p.argument(&o, members["arg"]); err != nil {
		return o, err
	}
	return o, p.result(&o, members["result"])
}

func enum[E ~uint8](f *field, names []string) (E, error) {
	name, err := f.text()
	i := slices.Index(names, name)
	if err != nil || i < 0 {
		return 0, f.wrong("one of " + strings.Join(names, ", "))
	}
	return E(i + 1), nil
}

func (p *operationParser) key(o *Operation, f *field) (err error) {
	switch {
	case p.h.Model == Bank && f != nil:
		return &problem{f.column, "a key", "none; a bank has only one"}
	case p.h.Model == Bank:
		return nil
	case f == nil:
		return &problem{1, `an operation without "key"`, "it; every operation of this model has one"}
	case len(p.h.Keys) == 0 && f.raw[0] == '"':
		return f.wrong(fmt.Sprintf(`an integer, or all names of keys in the header, as "keys":[%s]`, f.raw))
	case len(p.h.Keys) == 0:
		o.Key, err = f.integer(false)
		return err
	}
	name, err := f.text()
	index, ok := p.keys[name]
	if err != nil || !ok {
		return f.wrong("a name from the list \"keys\" in the header")
	}
	o.Key = index
	return nil
}

func (p *operationParser) argument(o *Operation, f *field) (err error) {
	count := map[Func]int{Write: 1, Put: 1, Append: 1, CAS: 2, Transfer: 3}[o.Func]
	switch {
	case count == 0 && f != nil:
		return &problem{f.column, "an argument of a " + o.Func.String(), "none"}
	case count == 0:
		return nil
	case f == nil:
		return &problem{1, "a " + o.Func.String() + ` without "arg"`, "its argument"}
	case count == 1 && p.h.Text:
		o.Input, err = f.text()
	case count == 1:
		o.Arg, err = p.value(f, false)
	case p.h.Texts != nil:
		var items []json.RawMessage
		if json.Unmarshal(f.raw, &items) != nil || len(items) != count {
			return f.wrong("a list of 2 texts")
		}
		if o.Arg, err = p.value(&field{name: f.name, raw: items[0], column: f.column}, true); err == nil {
			o.Arg2, err = p.value(&field{name: f.name, raw: items[1], column: f.column}, false)
		}
	default:
		var v []int64
		if v, err = f.integers(count, o.Func == CAS); err != nil {
			return err
		}
		o.Arg, o.Arg2 = v[0], v[1]
		if count == 3 {
			o.Arg3 = v[2]
		}
	}
	return err
}

func (p *operationParser) result(o *Operation, f *field) (err error) {
	wanted := o.Func.Observes() && o.Status == OK
	switch {
	case !wanted && f != nil:
		return &problem{f.column, fmt.Sprintf("a result of a %s that ended %s", o.Func, o.Status), "none"}
	case !wanted:
		return nil
	case f == nil:
		return &problem{1, "a completed " + o.Func.String() + ` without "result"`, "what it found"}
	case o.Func == ReadAll:
		o.Values, err = f.integers(-1, false)
	case p.h.Text:
		o.Output, err = f.text()
	default:
		o.Result, err = p.value(f, true)
	}
	return err
}

// value reads a value of a register. Texts are counted.
func (p *operationParser) value(f *field, null bool) (int64, error) {
	if p.h.Texts == nil && f.raw[0] == '"' {
		return 0, f.wrong(`an integer, or "text":true in the header`)
	}
	if p.h.Texts == nil || null && string(f.raw) == "null" {
		return f.integer(null)
	}
	text, err := f.text()
	if err != nil {
		return 0, err
	}
	number, known := p.texts[text]
	if !known {
		number = int64(len(p.h.Texts))
		p.h.Texts = append(p.h.Texts, text)
		p.texts[text] = number
	}
	return number, nil
}
