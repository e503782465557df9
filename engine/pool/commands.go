package pool

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// passed is the newest command of a member that the log decided: its number among those of one incarnation of the member.
type passed struct {
	by                  model.NodeID
	incarnation, number uint64
}

// Numbered reports whether changes of this kind may have a number in Expect, which they need for nothing else. Each
// incarnation of a member counts its commands with it, from 1. The member proposes them in turn, each until it is decided. The
// log decides each number once, so a copy that was still on its way cannot undo what came after it.
func (k Kind) Numbered() bool {
	switch k {
	case KindFault, KindJoin, KindLeave, KindMaintain, KindClear, KindPolicy, KindRepair:
		return true
	}
	return false
}

// CommandNumber returns the number of the command that the change is; 0: it has none.
func (c *Change) CommandNumber() uint64 {
	if c.Kind.Numbered() && c.Command == 0 {
		return uint64(c.Expect)
	}
	return c.Command
}

// Void returns a change that takes the number of a command and is refused. If the log decides it first, the log never
// carries out the order. Every version can read it.
func (c *Change) Void() Change {
	return Change{Kind: KindMaintain, By: c.By, Incarnation: c.Incarnation, Expect: model.Gen(c.CommandNumber())}
}

// Decided reports whether the log decided a command that has a number, or a later one of its member. Then the log never
// carries it out any more. The state knows that as long as the member belongs to the pool.
func (s *State) Decided(change *Change) bool {
	i, found := s.findPassed(change.By)
	if !found {
		return false
	}
	o := &s.commands[i]
	return cmp.Or(cmp.Compare(change.Incarnation, o.incarnation), cmp.Compare(change.CommandNumber(), o.number)) <= 0
}

func (s *State) findPassed(by model.NodeID) (int, bool) {
	return slices.BinarySearchFunc(s.commands, by, func(o passed, by model.NodeID) int { return cmp.Compare(o.by, by) })
}

// pass takes down that a command is decided, also one that is refused then. Who does not belong to the pool orders nothing.
func (s *State) pass(change *Change) error {
	number := change.CommandNumber()
	if number == 0 {
		return nil
	}
	if !s.members.All().Has(change.By) {
		return fmt.Errorf("%v by member %d: %w", change.Kind, change.By, ErrProposer)
	}
	if s.Decided(change) {
		return fmt.Errorf("%v %d of life %d of member %d: %w", change.Kind, number, change.Incarnation, change.By, ErrOvertaken)
	}
	i, found := s.findPassed(change.By)
	if !found {
		s.commands = slices.Insert(s.commands, i, passed{})
	}
	s.commands[i] = passed{by: change.By, incarnation: change.Incarnation, number: number}
	return nil
}

// sectionCommands marks the section of the snapshot with the numbers of commands.
const sectionCommands = 3

// appendCommands appends the section of the snapshot with the numbers of commands, if there were any. It is a mark, how
// many members gave commands, and each one with the incarnation in which it gave the newest, and that one's number.
func appendCommands(b []byte, commands []passed) []byte {
	if len(commands) == 0 {
		return b
	}
	b = append(protowire.AppendVarint(b, sectionCommands), byte(len(commands)))
	for _, o := range commands {
		for _, v := range [...]uint64{uint64(o.by), o.incarnation, o.number} {
			b = protowire.AppendVarint(b, v)
		}
	}
	return b
}

// commands reads what appendCommands wrote.
func (d *decoder) commands(s *State) {
	d.at++ // the mark
	n, last := d.number("number of members with orders"), model.NoNode
	if n == 0 {
		d.fail("an empty list of orders")
	}
	for ; n > 0 && d.err == nil; n-- {
		o := passed{by: d.node("member"), incarnation: d.number("incarnation"), number: d.number("order")}
		if o.by <= last || !s.members.All().Has(o.by) || o.number == 0 {
			d.fail("order %d of member %d, after member %d, in a pool of %v", o.number, o.by, last, s.members.All())
		}
		last = o.by
		s.commands = append(s.commands, o)
	}
}
