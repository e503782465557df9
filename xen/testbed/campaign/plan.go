package campaign

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Plan is a pool, and what happens to it.
type Plan struct {
	// Members are the machines: a name, with traits such as :remote or :witness. The first is a host, and founds the pool.
	Members []string
	Steps   []Step
}

// Step is one line of a plan, in words. One that begins with "HOST$" is a command of holdfast on that host, and runs in the background
// if it ends with "&".
type Step []string

func (s Step) String() string { return strings.Join(s, " ") }

func (s Step) isCommand() bool { return strings.HasSuffix(s[0], "$") }

// commandGroups are the commands that have subcommands.
var commandGroups = []string{"recovery", "alert", "access", "iso", "snapshot", "backup-key", "destination", "host"}

// Kind returns the step's verb, or its command, such as "holdfast recovery add".
func (s Step) Kind() string {
	switch {
	case !s.isCommand():
		return s[0]
	case slices.Contains(commandGroups, s[1]) && len(s) > 2:
		return "holdfast " + s[1] + " " + s[2]
	}
	return "holdfast " + s[1]
}

func (p *Plan) String() string {
	var text strings.Builder
	fmt.Fprintln(&text, "pool", strings.Join(p.Members, " "))
	for _, s := range p.Steps {
		fmt.Fprintln(&text, s)
	}
	return text.String()
}

const maxMembers = 8

var (
	memberForm = regexp.MustCompile(`^[a-z]+(:reflinks)?(:holes)?(:serial|:anonymous)?(:remote|:witness)?$`)
	nameForm   = regexp.MustCompile(`^[a-z][a-z0-9.-]*$`)
	vmRoles    = []string{"primary", "second", "recovery", "spare", "origin", "kept", "replaced"}
)

// Parse reads a plan. Its errors begin with the name of the file and the line.
func Parse(file, text string) (*Plan, error) {
	p := &Plan{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		line, _, _ = strings.Cut(line, "#")
		var err error
		switch s := Step(strings.Fields(line)); {
		case len(s) == 0:
		case p.Members == nil:
			err = p.parsePool(s)
		default:
			err, p.Steps = p.check(s), append(p.Steps, s)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", file, number, err)
		}
	}
	if p.Members == nil {
		return nil, fmt.Errorf("%s: the plan is empty", file)
	}
	return p, nil
}

func (p *Plan) parsePool(s Step) error {
	if s[0] != "pool" || len(s) < 2 || len(s) > 1+maxMembers || strings.HasSuffix(s[1], ":witness") {
		return fmt.Errorf(`a plan begins with up to %d members, a host first, as in "pool a b c:remote w:witness"`, maxMembers)
	}
	for _, m := range s[1:] {
		if name, _, _ := strings.Cut(m, ":"); !memberForm.MatchString(m) || p.isHost(name) {
			return fmt.Errorf("%q is not a new member; use lower-case letters, and then any of :reflinks, :holes, "+
				":serial or :anonymous, :remote or :witness", m)
		}
		p.Members = append(p.Members, m)
	}
	return nil
}

// isHost reports whether a word stands for a machine.
func (p *Plan) isHost(word string) bool {
	if i := strings.LastIndex(word, "."); i > 0 {
		return slices.Contains(vmRoles, word[i+1:])
	}
	return word == "any" || slices.ContainsFunc(p.Members, func(m string) bool { return strings.HasPrefix(m+":", word+":") })
}

func (p *Plan) check(s Step) error {
	if s.isCommand() {
		if len(s) < 2 || s[1] == "&" {
			return errors.New("the command is missing")
		}
		return p.checkArgument("HOST", strings.TrimSuffix(s[0], "$"))
	}
	v, known := verbs[s[0]]
	if !known {
		return fmt.Errorf("there is no step %q", s[0])
	}
	wanted := strings.Fields(v.arguments)
	if len(s)-1 != len(wanted) {
		return fmt.Errorf("write %q", strings.TrimSpace(s[0]+" "+v.arguments))
	}
	for i, form := range wanted {
		if err := p.checkArgument(form, s[i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) checkArgument(form, word string) error {
	switch form {
	case "HOST":
		if !p.isHost(word) {
			return fmt.Errorf("%q is no host; use a member, any, or a VM and one of %s, as in db.primary", word, strings.Join(vmRoles, ", "))
		}
	case "TIME":
		if d, err := time.ParseDuration(word); err != nil || d < 0 || d > time.Hour {
			return fmt.Errorf("%q is not a time from 0s to 1h", word)
		}
	case "VM", "VOLUME", "FILE":
		if !nameForm.MatchString(word) || strings.Contains(word, "..") {
			return fmt.Errorf("%q is not a name", word)
		}
	default:
		if !slices.Contains(strings.Split(form, "|"), word) {
			return fmt.Errorf("%q is not one of %s", word, form)
		}
	}
	return nil
}
