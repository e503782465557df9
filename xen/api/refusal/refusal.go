// Package refusal is the catalogue of the codes that say why a command was refused, still waits, or has not succeeded.
//
// A row says what a code means, and whether its cause can end without an operator, so that --when-ready waits for that. The command
// that refuses adds the text and the subject. The package has no state besides the catalogue, which does not change.
package refusal

import (
	"strings"

	"holdfast/engine/model"
)

// Kind is a row of the catalogue.
type Kind struct {
	Code    string
	Meaning string
	// Temporary says that the cause may end by itself, so that it makes sense to repeat the command.
	Temporary bool
	// Next has the arguments of the holdfast command that usually helps, if there is one. {vm} stands for the VM.
	Next string
}

// Catalogue has all rows by their codes. It must not be changed.
var Catalogue = map[string]*Kind{}

func define(code, meaning string) *Kind {
	Catalogue[code] = &Kind{Code: code, Meaning: meaning}
	return Catalogue[code]
}

func (k *Kind) temporary() *Kind {
	k.Temporary = true
	return k
}

func (k *Kind) next(command string) *Kind {
	k.Next = command
	return k
}

// Find returns the row of a code. For a code of a later release, it returns one that is not temporary.
func Find(code string) *Kind {
	if k, known := Catalogue[code]; known {
		return k
	}
	return &Kind{Code: code}
}

// Of returns the row of one of the engine's codes.
func Of(code model.Code) *Kind {
	return Find(strings.ToUpper(strings.ReplaceAll(code.String(), "-", "_")))
}
