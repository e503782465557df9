package runner

import (
	"errors"
	"slices"

	"holdfast/engine/model"
)

// StreamID names one copy of a guest's memory: a first copy and the checkpoints that build on it. A stream that connects
// again has the same one.
type StreamID struct {
	Session uint64
	Copy    uint64 // tells the copies of one session apart: the later one has the higher number
}

// Standby is what a host knows of a VM when a stream for it arrives.
type Standby struct {
	Primary model.NodeID // in the VM's configuration
	Follows uint64       // the session that the engine follows; 0: none
	Running bool         // the VM has an instance on this host
}

// Why a host takes no stream. The sender may try again: the host may be about to learn of a new primary or session.
var (
	ErrNotPrimary  = errors.New("the sender is not the primary of the VM")
	ErrNotFollowed = errors.New("this member does not follow that session")
)

// Check returns why a stream must not touch the twin, or nil. It applies to every connection, before a twin is created for
// it. A session's number is no secret, so it does not prove who the sender is.
func (s Standby) Check(from model.NodeID, id StreamID) error {
	switch {
	case from != s.Primary:
		return ErrNotPrimary
	case s.Running || id.Session == 0 || id.Session != s.Follows:
		return ErrNotFollowed
	}
	return nil
}

// StreamVerdict is what becomes of a stream that has passed Standby.Check.
type StreamVerdict uint8

const (
	// StreamStale must not touch the twin.
	StreamStale StreamVerdict = iota
	// StreamResumes continues the twin's copy.
	StreamResumes
	// StreamBegins starts a new copy. The runner forgets what the twin has, and ends the connections of earlier copies.
	StreamBegins
)

// Checkpoints decides which stream may write to a twin, and holds the checkpoints that have arrived completely and are
// not applied yet. The zero value follows no stream.
type Checkpoints[T any] struct {
	// Release, if set, is given each checkpoint that is dropped without having been taken.
	Release func(T)

	stream   StreamID
	newest   model.Epoch
	complete []checkpoint[T]
}

type checkpoint[T any] struct {
	epoch model.Epoch
	data  T
}

// Admit judges a stream that has passed Standby.Check. Within a session a delayed connection of an earlier copy must not
// start over, and neither may a later copy once a checkpoint has arrived: the pool may count on that checkpoint (R3).
func (c *Checkpoints[T]) Admit(id StreamID) StreamVerdict {
	switch {
	case id == c.stream:
		return StreamResumes
	case id.Session == c.stream.Session && (id.Copy < c.stream.Copy || c.newest != 0):
		return StreamStale
	}
	c.Discard()
	c.stream = id
	return StreamBegins
}

// Add keeps a checkpoint of which every byte has arrived, and reports whether it did. It does not keep one of another
// stream than the admitted one, or one that came before; the caller releases those.
func (c *Checkpoints[T]) Add(id StreamID, epoch model.Epoch, data T) bool {
	if id != c.stream || epoch <= c.newest {
		return false
	}
	c.complete, c.newest = append(c.complete, checkpoint[T]{epoch, data}), epoch
	return true
}

// Continues reports whether a checkpoint follows the newest one directly, or is the first of its stream. With overlapping epochs a
// transport that reorders or loses checkpoints must Add no other one, or Arrived would vouch for the one that is missing.
func (c *Checkpoints[T]) Continues(epoch model.Epoch) bool {
	return c.newest == 0 || epoch == c.newest+1
}

// Arrived reports whether a checkpoint has arrived completely; it may be applied by now. The engine must not hear of a
// MsgCheckpoint otherwise: the message can overtake its data, and the engine would acknowledge it (R1).
func (c *Checkpoints[T]) Arrived(session uint64, epoch model.Epoch) bool {
	return session == c.stream.Session && epoch <= c.newest
}

// Holds reports whether a checkpoint is complete and not applied yet. Only such a one may be sealed.
func (c *Checkpoints[T]) Holds(epoch model.Epoch) bool { return c.find(epoch) >= 0 }

// Take removes a checkpoint, for the caller to apply and release.
func (c *Checkpoints[T]) Take(epoch model.Epoch) (data T, ok bool) {
	i := c.find(epoch)
	if i < 0 {
		return data, false
	}
	data = c.complete[i].data
	c.complete = slices.Delete(c.complete, i, i+1)
	return data, true
}

func (c *Checkpoints[T]) find(epoch model.Epoch) int {
	return slices.IndexFunc(c.complete, func(k checkpoint[T]) bool { return k.epoch == epoch })
}

// Newest returns the newest checkpoint of the admitted stream that has arrived, or 0.
func (c *Checkpoints[T]) Newest() model.Epoch { return c.newest }

// Discard forgets the stream and its checkpoints (EffectDiscard).
func (c *Checkpoints[T]) Discard() {
	if c.Release != nil {
		for _, k := range c.complete {
			c.Release(k.data)
		}
	}
	*c = Checkpoints[T]{Release: c.Release}
}
