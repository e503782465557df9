package policyfile

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"holdfast/engine/policy"
	"holdfast/reports/textfile"
	"holdfast/xen/base/tomlerror"
)

// The words of a file that are no keys.
const tableApart, fieldVMs, fieldCopies = "apart", "vms", "copies"

// Position is a place in a file. Both numbers begin at 1, and a column counts characters.
type Position struct{ Line, Column int }

// Error is what is wrong at a place in a file.
type Error struct {
	Position
	Reason string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Reason)
}

// File is a policy file.
type File struct {
	Policies
	// Mentions are where it first names each host, group and VM.
	Mentions map[Kind]map[string]Position
}

// Parse reads a policy file. Its error is an *Error.
func Parse(text string) (*File, error) {
	clean, _ := io.ReadAll(textfile.NewReader(strings.NewReader(text))) // a client of the API may pass a file on as it was saved
	file := &File{Mentions: map[Kind]map[string]Position{Host: {}, Group: {}, VM: {}}}
	p := &parser{text: string(clean), file: file, assigned: map[keyPath]bool{}}
	// checkSyntax takes quadratic time in the number of keys, so it comes after walk, which bounds that number.
	for _, step := range []func() error{p.checkText, p.walk, p.checkSyntax, p.finish} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return p.file, nil
}

// word is a key or a value, and where it begins.
type word struct {
	text   string
	offset int
}

// parser follows the syntax tree, because the library's decoder does not say where a value came from.
type parser struct {
	text   string
	file   *File
	groups []word // the values of the key group
	rules  []rule // the tables apart

	assigned map[keyPath]bool
}

// keyPath is a setting of one host, group or VM.
type keyPath struct {
	kind      Kind
	name, key string
}

type rule struct {
	at word
	Apart
}

func (p *parser) position(offset int) Position {
	line, column := tomlerror.Position(p.text, offset)
	return Position{line, column}
}

func (p *parser) fail(at word, format string, args ...any) error {
	return &Error{p.position(at.offset), shorten(fmt.Sprintf(format, args...))}
}

// shorten cuts the middle out of a reason that quotes a long word of the file. Its beginning says what is wrong, and its end what to do.
func shorten(reason string) string {
	const longest, head, tail = 400, 80, 200
	characters := []rune(reason)
	if len(characters) <= longest {
		return reason
	}
	return string(characters[:head]) + "…" + string(characters[len(characters)-tail:])
}

func (p *parser) checkText() error {
	if at := strings.IndexByte(p.text, 0); at >= 0 {
		return p.fail(word{offset: at}, "found a NUL byte, expected %s", textfile.Binary)
	}
	if strings.TrimSpace(p.text) == "" { // more likely an accident than the wish to remove everything
		return p.fail(word{}, "the file is empty; to remove all policies, apply a file with only a comment")
	}
	return nil
}

// checkSyntax also finds keys and tables that are defined twice.
func (p *parser) checkSyntax() error {
	var tree map[string]any
	if err := toml.Unmarshal([]byte(p.text), &tree); err != nil {
		offset, reason := tomlerror.Explain(p.text, err)
		return p.fail(word{offset: offset}, "%s", reason)
	}
	return nil
}

func (p *parser) walk() error {
	var tree unstable.Parser
	var table []word
	for tree.Reset([]byte(p.text)); tree.NextExpression(); {
		var err error
		switch n := tree.Expression(); n.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = keyOf(nil, n)
			err = p.open(table, n.Kind == unstable.ArrayTable)
		case unstable.KeyValue:
			err = p.assign(keyOf(table, n), n.Value())
		}
		if err != nil {
			return err
		}
	}
	return nil // checkSyntax reports the errors of the tree
}

// keyOf returns the whole path of a table or of a key in one.
func keyOf(table []word, n *unstable.Node) []word {
	path := slices.Clone(table)
	for parts := n.Key(); parts.Next(); {
		path = append(path, wordOf(parts.Node()))
	}
	return path
}

func wordOf(n *unstable.Node) word { return word{string(n.Data), int(n.Raw.Offset)} }

// open begins a table, or an element of a list of tables.
func (p *parser) open(path []word, element bool) error {
	top := path[0]
	switch {
	case top.text == tableApart && element && len(path) == 1:
		if len(p.rules) == policy.MaxGroups {
			return p.fail(top, "the file has more than %d rules, which is the limit", policy.MaxGroups)
		}
		p.rules = append(p.rules, rule{at: top})
		return nil
	case top.text == tableApart:
		return p.fail(top, "begin each rule with [[%s]]", tableApart)
	case p.file.Mentions[Kind(top.text)] == nil:
		return p.fail(top, "there is no table %q; %s", top.text, alternatives(top.text, []string{"host", "group", "vm", tableApart}))
	case element:
		return p.fail(top, "write [%s.NAME] with single brackets", top.text)
	case len(path) > 2:
		return p.fail(path[2], "%s %s has no table %q; a name with a dot needs quotes", top.text, path[1].text, path[2].text)
	case len(path) == 2:
		return p.mention(Kind(top.text), path[1])
	}
	return nil
}

// maxMentions end the reading of a file that the pool could not store anyway.
var maxMentions = map[Kind]int{Host: maxSites, Group: 4096, VM: 4096}

func (p *parser) mention(kind Kind, name word) error {
	if name.text == "" {
		return p.fail(name, "the name of a %s must not be empty", kind.noun())
	}
	if valid, _ := canonical(VM, keyGroup, name.text); kind == Group && valid != name.text {
		return p.fail(name, "a group cannot be called %q; use letters, digits, dots, hyphens and underscores", name.text)
	}
	mentions := p.file.Mentions[kind]
	if _, seen := mentions[name.text]; seen {
		return nil
	}
	if len(mentions) == maxMentions[kind] {
		return p.fail(name, "the file names more than %d %ss, which is the limit", len(mentions), kind.noun())
	}
	mentions[name.text] = p.position(name.offset)
	return nil
}

// assign takes a value with its whole path.
func (p *parser) assign(path []word, value *unstable.Node) error {
	last := path[len(path)-1]
	switch {
	case value.Kind == unstable.InlineTable:
		return p.inline(path, value, false)
	case path[0].text == tableApart && len(path) == 1 && value.Kind == unstable.Array:
		return each(value, func(n *unstable.Node) error {
			if n.Kind != unstable.InlineTable {
				return p.fail(last, "begin each rule with [[%s]]", tableApart)
			}
			return p.inline(path, n, true)
		})
	case path[0].text == tableApart && len(path) == 2 && len(p.rules) > 0:
		return p.assignRule(&p.rules[len(p.rules)-1], last, value)
	case len(path) == 1:
		return p.fail(last, "%s must follow a header such as [vm.NAME], [group.NAME] or [host.NAME]", last.text)
	}
	if err := p.open(path[:len(path)-1], false); err != nil {
		return err
	}
	if len(path) == 2 {
		return p.fail(last, "%s must follow a header with a name: [%s.NAME]", last.text, path[0].text)
	}
	return p.assignKey(Kind(path[0].text), path[1].text, last, value)
}

func (p *parser) inline(path []word, table *unstable.Node, element bool) error {
	if err := p.open(path, element); err != nil {
		return err
	}
	return each(table, func(n *unstable.Node) error { return p.assign(keyOf(path, n), n.Value()) })
}

func each(parent *unstable.Node, take func(*unstable.Node) error) error {
	for children := parent.Children(); children.Next(); {
		if err := take(children.Node()); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) assignKey(kind Kind, name string, key word, n *unstable.Node) error {
	path := keyPath{kind, name, key.text}
	if p.assigned[path] {
		return p.fail(key, "key %s is already defined", key.text)
	}
	p.assigned[path] = true
	if kind == Group && key.text == fieldVMs {
		return p.eachVM(key, n, func(vm word) error { return p.join(vm.text, word{name, vm.offset}) })
	}
	if _, err := findKey(kind, key.text); err != nil {
		return p.fail(key, "%v", err)
	}
	if n.Kind == unstable.Array {
		return p.fail(key, "%s takes one value, not a list", key.text)
	}
	value := wordOf(n)
	if number, err := strconv.ParseInt(value.text, 0, 64); n.Kind == unstable.Integer && err == nil {
		value.text = strconv.FormatInt(number, 10)
	}
	if key.text == keyGroup {
		return p.join(name, value)
	}
	if err := p.file.Set(kind, name, key.text, value.text); err != nil {
		return p.fail(value, "%v", err)
	}
	return nil
}

// join puts a VM into a group.
func (p *parser) join(vm string, group word) error {
	before := p.file.VM(vm).Group
	if err := p.file.Set(VM, vm, keyGroup, group.text); err != nil {
		return p.fail(group, "%v", err)
	}
	switch group.text = p.file.VM(vm).Group; {
	case before != "" && before != group.text:
		return p.fail(group, "%s is already in group %s, and a VM can be in only one", vm, before)
	case group.text != "":
		p.groups = append(p.groups, group)
	}
	return nil
}

func (p *parser) eachVM(key word, list *unstable.Node, take func(word) error) error {
	notNames := func() error { return p.fail(key, `%s takes a list of names, such as ["db", "web"]`, key.text) }
	if list.Kind != unstable.Array {
		return notNames()
	}
	return each(list, func(n *unstable.Node) error {
		if n.Kind != unstable.String {
			return notNames()
		}
		if err := p.mention(VM, wordOf(n)); err != nil {
			return err
		}
		return take(wordOf(n))
	})
}

func (p *parser) assignRule(r *rule, key word, n *unstable.Node) error {
	switch {
	case key.text == fieldVMs:
		return p.eachVM(key, n, func(vm word) error { r.VMs = append(r.VMs, vm.text); return nil })
	case key.text != fieldCopies:
		return p.fail(key, "a rule has no setting %q; %s", key.text, alternatives(key.text, []string{fieldVMs, fieldCopies}))
	case n.Kind != unstable.Bool:
		return p.fail(key, "%s takes true or false, without quotes", fieldCopies)
	}
	r.Copies = string(n.Data) == "true"
	return nil
}

// finish checks what needs the whole file.
func (p *parser) finish() error {
	for _, group := range p.groups {
		if _, defined := p.file.Mentions[Group][group.text]; !defined {
			return p.fail(group, "the file has no [group.%s]", group.text)
		}
	}
	for _, r := range p.rules {
		before := len(p.file.Apart)
		if err := p.file.KeepApart(r.VMs, r.Copies); err != nil {
			return p.fail(r.at, "%v", err)
		}
		if len(p.file.Apart) == before {
			return p.fail(r.at, "an earlier rule has the same VMs")
		}
	}
	return nil
}
