// Package setting declares every setting of the pool, a member, a group and a VM, in [Table]. The command line, the daemon, policy
// files and the reference all take names, valid values, defaults and help from there; the command line does so through package api.
//
// The package stores nothing and acts on nothing. A value is text, and travels in a map of the API's request. The pool keeps those of
// scope Pool in one document (package settings) and all others in a second one (package policyfile). Settings with a Field are the
// exception: released programs know them by a field of the request and a document of their own, so they keep both.
//
// To add a setting, add a row to table.go, and run "make reference":
//
//	{Name: "start-delay", Scope: Group | VM, Type: wait, Default: "10s", Help: "How long later VMs wait after this one has booted."},
//
// What remains is to read it. A setting of a member, group or VM is read in effective.go of package policyfile, here by "StartDelay:
// wait(keyStartDelay)", and one of the pool in settings.Parse. It needs no API field, planner or document.
package setting

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Reset is the value that removes any setting.
const Reset = "default"

// Scope is the set of things that can have a setting.
type Scope uint8

// The scopes. A VM inherits from its group.
const (
	Pool Scope = 1 << iota
	Member
	Group
	VM
)

// Setting is one row of the table.
type Setting struct {
	Name    string
	Scope   Scope
	Type    Type
	Default string // what applies while it is not set; empty: nothing
	Help    string
	Hidden  bool   // the value is secret, or too long to show
	Field   string // its own field in the API's request; new settings need none
}

// Find returns the setting with a name in any of some scopes, or nil.
func Find(scopes Scope, name string) *Setting {
	for i := range Table {
		if s := &Table[i]; s.Name == name && s.Scope&scopes != 0 {
			return s
		}
	}
	return nil
}

// In returns the settings of any of some scopes.
func In(scopes Scope) (settings []*Setting) {
	for i := range Table {
		if s := &Table[i]; s.Scope&scopes != 0 {
			settings = append(settings, s)
		}
	}
	return settings
}

// maxLine bounds the bytes of a value, unless its type has several lines.
const maxLine = 2000

// Parse returns the form in which a value is stored, or "" for one that means the same as none. Its error says what to use instead, and
// never repeats the value, which may be a secret.
func (s *Setting) Parse(value string) (string, error) {
	switch {
	case value == Reset:
		return "", nil
	case !utf8.ValidString(value) || !s.Type.multiline && strings.ContainsFunc(value, unicode.IsControl):
		return "", errors.New("use one line of text")
	case !s.Type.multiline && len(value) > maxLine:
		return "", fmt.Errorf("use at most %d bytes", maxLine)
	}
	if stored, valid := s.Type.parse(s.Type.Respell(value)); valid {
		return stored, nil
	}
	return "", errors.New("use " + s.Type.Range)
}
