package replica

import (
	"bytes"
	"context"
	"fmt"

	"holdfast/xen/hypervisor/state"
)

// The sender asks with askDifferencesBit whether the receiver takes a partDifferences, which answers in its limit with
// differencesBit. A receiver of release efa71654 takes the question for a part of the copy number, and gets a partMachine.
//
// The differences refer to the partDifferences before them in the stream, and the first ones to an empty machine. Every part is taken once
// and in order, so both sides have the same one, whether or not its checkpoint was completed or acknowledged.
const (
	askDifferencesBit = 1 << 58
	differencesBit    = 1 << 57
)

// lasting returns the fields of a machine that change little from one checkpoint to the next.
func lasting(m *state.Machine) [4]*[]byte {
	return [...]*[]byte{&m.Context, &m.Devices, &m.Platform, &m.Transparent}
}

// machineEncoder replaces the lasting fields of each machine by their differences from those of the one before.
type machineEncoder struct {
	last        state.Machine // a copy, because the caller may reuse its buffers
	differences state.Machine
}

// encode returns a machine that is valid until the next call.
func (e *machineEncoder) encode(m *state.Machine) *state.Machine {
	last, differences := lasting(&e.last), lasting(&e.differences)
	for i, field := range lasting(m) {
		if bytes.Equal(*last[i], *field) { // as the devices' state mostly is
			*differences[i] = state.NoDifferences(*differences[i])
			continue
		}
		*differences[i] = state.AppendDifferences((*differences[i])[:0], *last[i], *field)
		*last[i] = append((*last[i])[:0], *field...)
	}
	e.differences.Said = m.Said
	return &e.differences
}

// machinePart returns the part with a checkpoint's machine, in the best form that the receiver understands.
func (s *Sender) machinePart(m *state.Machine) []byte {
	s.mu.Lock()
	differences := s.differences
	s.mu.Unlock()
	kind := partMachine
	if differences {
		kind, m = partDifferences, s.machines.encode(m)
	}
	return appendMachine(newPart(kind, machineRoom(m)), m)
}

// reserveApplied makes room for the machine that a partDifferences stands for, which is far larger than the part.
func (r *Receiver) reserveApplied(ctx context.Context, a *arrival) error {
	m, err := decodeMachine(a.body)
	if err != nil {
		return err
	}
	var size int64
	for _, field := range lasting(&m) {
		size += state.AppliedBytes(*field)
	}
	if size > largestPart {
		return fmt.Errorf("%w: a machine of %d bytes", ErrPart, size)
	}
	if err := r.reserve(ctx, size); err != nil {
		return err
	}
	a.reserved += size
	return nil
}

// applyDifferences replaces the differences in m by the fields that they stand for. If it fails, the Receiver is unchanged.
func (r *Receiver) applyDifferences(m *state.Machine) (err error) {
	last := lasting(&r.last)
	for i, field := range lasting(m) {
		if *field, err = state.ApplyDifferences(*last[i], *field); err != nil {
			return fmt.Errorf("%w: the state of processors and devices: %w", ErrPart, err)
		}
	}
	r.last = *m
	return nil
}
