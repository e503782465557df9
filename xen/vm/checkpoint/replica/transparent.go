package replica

import (
	"errors"

	"holdfast/xen/hypervisor/state"
)

// A checkpoint with state.Machine.Transparent is only for a receiver that has agreed to it: any other would ignore that state, and resume
// the guest wrongly. The sender asks with transparentBit. The receiver answers in its limit, with the same bit or with
// declinedBit.
const (
	transparentBit = 1 << 59
	declinedBit    = 1 << 58
)

// errNotAccepted ends a Sender that was given a checkpoint from which the twin could not resume.
var errNotAccepted = errors.New("the other host has not accepted transparent checkpoints")

// Answer is what a receiver has said to Hello.Transparent.
type Answer uint8

// The answers.
const (
	// Unanswered: the receiver was not asked, or is not connected yet.
	Unanswered Answer = iota
	// Declined: its twin cannot resume from a transparent checkpoint.
	Declined
	// Accepted: it can.
	Accepted
)

func (a Answer) bits() uint64 {
	return bitIf(a == Accepted, transparentBit) | bitIf(a == Declined, declinedBit)
}

func answerIn(word uint64) Answer {
	switch {
	case word&declinedBit != 0:
		return Declined
	case word&transparentBit != 0:
		return Accepted
	}
	return Unanswered
}

// Transparent returns the receiver's answer. It is known when Twin has returned, and holds for the rest of the Sender's life.
func (s *Sender) Transparent() Answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answer
}

// refuses reports whether the receiver must not get a checkpoint, and then ends the Sender.
func (s *Sender) refuses(machine *state.Machine) bool {
	if len(machine.Transparent) == 0 || s.Transparent() == Accepted {
		return false
	}
	s.fail(errNotAccepted)
	return true
}
