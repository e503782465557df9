// Package todo is the catalogue of to-dos: the things that a person has to do, and that the status lists.
//
// The part of the daemon that finds one makes an Item from its Kind, and package status puts the items in order. Programs decide by
// an item's code and subject, and never by its text. The package has no state besides the catalogue, which does not change.
//
// To add a to-do, add a row with its code, its meaning and the command that resolves it to catalogue.go, and run "make reference". The
// part that finds it returns todo.CannotLeave.Item(vm, member, text), for example. A test waits with AwaitToDo, and may then assert the
// wording.
package todo

import (
	"slices"
	"strings"

	"holdfast/xen/api"
)

// Item is one thing that a person has to do.
type Item struct {
	Code    string `json:"code,omitempty"`
	VM      string `json:"vm,omitempty"`
	Member  string `json:"member,omitempty"`
	Text    string `json:"text"`
	Command string `json:"command,omitempty"`
}

// Kind is a row of the catalogue.
type Kind struct {
	Code    string
	meaning string // for the reference
	command string // the arguments of holdfast, in which {vm} and {member} stand for the subject
}

var catalogue []*Kind

func define(code, meaning string) *Kind {
	k := &Kind{Code: code, meaning: meaning}
	catalogue = append(catalogue, k)
	return k
}

// resolvedBy sets the command that resolves items of this kind. Words in capitals are for the operator to fill in.
func (k *Kind) resolvedBy(command string) *Kind {
	k.command = command
	return k
}

// Item returns a to-do about a VM and a member, each of which may be "". The text begins in lower case, and says what is wrong and
// what to do.
func (k *Kind) Item(vm, member, text string) Item {
	item := Item{Code: k.Code, VM: vm, Member: member, Text: text}
	if k.command == "" {
		return item
	}
	subject := strings.NewReplacer("{vm}", vm, "{member}", member)
	words := strings.Fields(k.command)
	for i, word := range words {
		words[i] = subject.Replace(word)
	}
	item.Command = api.Command(words...)
	return item
}

// WithCommand returns the item with a command that is more specific than that of its kind.
func (i Item) WithCommand(command string) Item {
	i.Command = command
	return i
}

// Is reports whether an item of the API is of one of some kinds.
func Is(item interface{ GetCode() string }, kinds ...*Kind) bool {
	return slices.ContainsFunc(kinds, func(k *Kind) bool { return k.Code == item.GetCode() })
}
