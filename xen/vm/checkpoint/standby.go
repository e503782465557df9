package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/replica"
)

// Twin is the paused domain behind a Standby. It is called in the loop.
type Twin interface {
	// Current reports whether it is still the VM's twin, and is not being activated.
	Current() bool
	// Received says that a checkpoint has arrived, and whether it was taken before the one before it was acknowledged.
	Received(overlapped bool)
	// Restored says that the first one of a copy is in the domain, and which of the guest's CPU features this host lacks.
	Restored(missingFeatures []string)
	// TooLarge says that a checkpoint did not fit. The domain keeps the one before.
	TooLarge()
	// Corrupt says that the domain's memory is of no use any more.
	Corrupt(what string, why error)
}

// Standby receives a guest's state and writes it into a twin.
type Standby struct {
	cfg    Config
	ctx    context.Context
	twin   Twin
	number uint64 // tells a sender whether this twin has an earlier copy

	checkpoints runner.Checkpoints[*replica.Checkpoint]
	receiver    *replica.Receiver // of the admitted stream
	refused     bool              // one of its checkpoints did not fit
	final       model.Epoch       // its checkpoint that hands the guest over, or 0
	connections atomic.Int32      // that are being served
	usedAt      time.Time         // when there last was one

	image *image
	gate  *gate
}

// image is the twin's memory. It belongs to the VM's worker, and to the one connection that has passed the gate.
type image struct {
	created  chan struct{} // closed when domain or failure is set
	domain   hypervisor.Twin
	failure  error
	declines bool           // see DeclineTransparent
	answer   replica.Answer // about transparent checkpoints; it is set with domain

	machine state.Machine // of the newest checkpoint in the domain
	epoch   model.Epoch   // that one, or 0
	corrupt error         // why the domain is of no use, as with only half of a checkpoint

	missingFeatures []string // the guest's CPU features that this host lacks; with any, it must not resume here
}

// NewStandby returns one that ends with ctx. It claims a share of the budget until Close or HandOver.
func NewStandby(ctx context.Context, cfg Config, twin Twin) *Standby {
	cfg.Account.Open()
	return &Standby{cfg: cfg, ctx: ctx, twin: twin, number: rand.Uint64() | 1, image: &image{created: make(chan struct{})}, gate: newGate()}
}

// DeclineTransparent keeps transparent checkpoints from the twin, even if its domain says that it could resume from them. It must precede
// Created.
func (s *Standby) DeclineTransparent() { s.image.declines = true }

// Created gives the standby its domain's memory, or the reason why there is none. It is for the worker.
func (s *Standby) Created(domain hypervisor.Twin, err error) {
	if s.image.failure = err; err == nil {
		s.image.domain, s.image.answer = domain, replica.Declined
		if domain != nil && !s.image.declines && domain.ResumesTransparent() {
			s.image.answer = replica.Accepted
		}
	} else {
		s.corrupt("its twin cannot be created", err)
	}
	close(s.image.created)
}

// corrupt gives the twin up. It is not for the loop.
func (s *Standby) corrupt(what string, why error) {
	if s.ctx.Err() != nil || errors.Is(why, context.Canceled) {
		return // it is being destroyed
	}
	s.cfg.Env.Failed(what, why)
	s.cfg.Env.Node.Post(func() {
		if s.twin.Current() {
			s.twin.Corrupt(what, why)
		}
	})
}

// Admit returns the stream for a connection that has passed runner.Standby.Check, or nil if it is stale.
func (s *Standby) Admit(hello replica.Hello) *Stream {
	id := runner.StreamID{Session: hello.Session, Copy: hello.Copy}
	switch s.checkpoints.Admit(id) {
	case runner.StreamStale:
		return nil
	case runner.StreamBegins:
		s.closeReceiver()
		s.cfg.Worker.Add(func() { s.image.epoch = 0 })
		s.receiver, s.final = s.newReceiver(id, hello), 0
		s.gate.admit(s.receiver)
	}
	s.usedAt = time.Now()
	return &Stream{s, s.receiver, hello.Second}
}

func (s *Standby) newReceiver(id runner.StreamID, hello replica.Hello) *replica.Receiver {
	env := s.cfg.Env
	write := func(changes *state.Changes) error {
		err := s.image.domain.Write(changes)
		if err != nil {
			s.corrupt("its twin does not take the copy", err)
		}
		return err
	}
	complete := func(c *replica.Checkpoint, m *model.Message) {
		s.cfg.Account.Need(int64(m.Count) * sharePerPage) // in time for the confirmation, which tells the limit
		env.Node.Post(func() {
			if !s.twin.Current() || !s.checkpoints.Add(id, m.Epoch, c) {
				c.Release()
				s.cfg.Account.Repay()
				return
			}
			if m.Flags.Has(model.FlagFinal) {
				s.final = m.Epoch
			}
			s.twin.Received(m.Flags.Has(model.FlagOn))
			env.At(api.StageReceived)
			env.Node.Step(&model.Event{Kind: model.EventMessage, Message: *m})
		})
	}
	r := &replica.Receiver{
		Twin: s.number, Memory: receiveMemory{s.cfg.Account}, Write: write, Whole: complete,
		Compress: hello.Compress, Spread: hello.Spread, Differences: hello.Differences,
	}
	if hello.Transparent {
		r.Transparent = func() replica.Answer { return s.image.answer }
	}
	return r
}

// closeReceiver returns the memory of all that has arrived, after the checkpoints that are being applied.
func (s *Standby) closeReceiver() {
	if s.refused = false; s.receiver != nil {
		s.cfg.Worker.Add(s.receiver.Close)
	}
}

// Discard performs an EffectDiscard. The twin stays, for the next copy.
func (s *Standby) Discard() {
	s.checkpoints.Discard()
	s.closeReceiver()
	s.cfg.Account.Repay()
}

// Arrived reports whether the checkpoint that a MsgCheckpoint is about has arrived.
func (s *Standby) Arrived(m *model.Message) bool { return s.checkpoints.Arrived(m.Session, m.Epoch) }

// Holds reports whether a checkpoint is complete and not applied yet.
func (s *Standby) Holds(epoch model.Epoch) bool { return s.checkpoints.Holds(epoch) }

// IsFinal reports whether a checkpoint that it Holds ends a planned move.
func (s *Standby) IsFinal(epoch model.Epoch) bool { return epoch == s.final }

// HasCheckpoint reports whether any checkpoint of the present copy has arrived, so that the engine may count on the twin.
func (s *Standby) HasCheckpoint() bool { return s.checkpoints.Newest() != 0 }

// reconnectTime is how long a sender may take to replace a connection that has failed.
const reconnectTime = 3 * time.Second

// InUse reports whether the twin has a checkpoint, or is getting a copy. It has to be polled.
func (s *Standby) InUse() bool {
	if s.connections.Load() > 0 {
		s.usedAt = time.Now()
	}
	return s.HasCheckpoint() || time.Since(s.usedAt) < reconnectTime
}

// Apply performs an EffectApply of a checkpoint that it Holds. written waits until the epoch's disk writes are on the copy.
func (s *Standby) Apply(e *model.Effect, written func() error) {
	env, m, session, epoch := s.cfg.Env, s.image, e.Session, e.Epoch
	c, _ := s.checkpoints.Take(epoch)
	s.cfg.Worker.Add(func() {
		if m.corrupt != nil {
			return
		}
		if m.corrupt = m.write(c); m.corrupt != nil {
			s.corrupt("its twin does not take a checkpoint", m.corrupt)
			return
		}
		if m.epoch == 0 {
			missing := m.missingFeatures
			env.Node.Soon(func() { s.twin.Restored(missing) })
		}
		m.machine, m.epoch = c.Machine, epoch
		err := written()
		env.Failed("apply the disk writes of a checkpoint", err)
		applied := model.Event{Kind: model.EventApplied, ID: session, Epoch: epoch, Flags: errorFlag(err)}
		if len(m.missingFeatures) > 0 {
			applied.Flags |= model.FlagCannotRun
		}
		env.Later(applied)
	})
}

// write puts a checkpoint into the domain, and releases it. After an error the domain has half of it.
func (m *image) write(c *replica.Checkpoint) error {
	defer c.Release()
	for _, changes := range c.Changes {
		if err := m.domain.Write(changes); err != nil {
			return err
		}
	}
	if err := m.domain.Configure(&c.Machine); err != nil {
		return err
	}
	return m.checkFeatures()
}

// checkFeatures sets missingFeatures at the first checkpoint of a copy. Those of a running guest never change.
func (m *image) checkFeatures() (err error) {
	if m.epoch == 0 {
		m.missingFeatures, err = m.domain.MissingFeatures()
	}
	return err
}

// HangUp ends the present connection.
func (s *Standby) HangUp() { s.gate.hangUp() }

// The methods below are for the worker.

// Disconnect ends the present connection, and keeps others from the twin until reconnect is called.
func (s *Standby) Disconnect() (reconnect func()) {
	s.gate.hangUp()
	return s.gate.enter()
}

// Load gives the domain the processor and device state of a checkpoint, so that it resumes from there. It returns state.Machine.Said.
func (s *Standby) Load(epoch model.Epoch) (said [][][]byte, err error) {
	switch m := s.image; {
	case m.corrupt != nil:
		return nil, m.corrupt
	case m.epoch != epoch:
		return nil, fmt.Errorf("the twin has checkpoint %d, not %d", m.epoch, epoch)
	case len(m.missingFeatures) > 0: // the promotion was proposed before the first checkpoint was applied
		m.corrupt = fmt.Errorf("this host's processor lacks %s", events.List(m.missingFeatures))
		return nil, m.corrupt
	default:
		if err = m.domain.Load(&m.machine); errors.Is(err, hypervisor.ErrNotTransparent) {
			m.corrupt = err // another attempt would only delay the boot
		}
		return m.machine.Said, err
	}
}

// IsCorrupt reports whether the domain is of no use any more.
func (s *Standby) IsCorrupt() bool { return s.image.corrupt != nil }

// HandOver ends a standby whose domain runs now. The caller closes what it returns.
func (s *Standby) HandOver() hypervisor.Twin {
	s.gate.closeReceiver()
	s.cfg.Account.Close()
	return s.image.domain
}

// Close releases everything, once the standby's context has ended.
func (s *Standby) Close() {
	defer s.Disconnect()()
	if domain := s.HandOver(); domain != nil {
		s.cfg.Env.Failed("unmap the twin's memory", domain.Close())
	}
}
