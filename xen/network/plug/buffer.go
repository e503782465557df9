package plug

import (
	"errors"
	"time"
)

// The actions of sch_plug: TCQ_PLUG_* of uapi/linux/pkt_sched.h.
const (
	actionMark    = 0 // also ends actionPass
	actionRelease = 1
	actionPass    = 2
	actionLimit   = 3
)

// room is how many bytes of output may wait in a band. More than a guest says in an epoch; what comes then is dropped, as by any
// full queue.
const room = 256 << 20

// kernel is the traffic control of one queue. Each band is a sch_plug.
type kernel interface {
	// command gives a band an action. limit counts for actionLimit only.
	command(band int, action, limit uint32) error
	// steer sends all further packets to a band.
	steer(band int) error
	// queued returns the number of packets in a band.
	queued(band int) (int, error)
}

// buffer keeps a FIFO of marks, one for each band. It is not safe for concurrent use.
//
// A sch_plug remembers one mark, so a second one ends its epoch by steering the guest to the other band. The band that is left behind
// then holds exactly two epochs: one before its mark and one after it. Epochs that do not overlap stay in one band, and need one
// command to mark and one to release.
type buffer struct {
	kernel  kernel
	bands   int // 1 or 2
	current int // the band that takes the guest's packets
	passing bool
	marks   []mark // oldest first
}

// mark is the end of an epoch that is not released yet.
type mark struct {
	band int
	tail bool // the epoch is the rest of a band that takes no more packets; the kernel has no mark for it yet
}

var errTooManyMarks = errors.New("too many epochs wait for their release")

func (b *buffer) spare() int { return 1 - b.current }

func (b *buffer) hold() error {
	b.passing, b.marks = false, nil
	return b.kernel.command(b.current, actionMark, 0) // the kernel has one action for both
}

func (b *buffer) mark() error {
	switch {
	case b.passing:
		return nil // the kernel would take it for hold
	case len(b.marks) == b.bands:
		return errTooManyMarks // to replace or skip a mark would release a later epoch early
	case len(b.marks) == 0 || b.marks[0].band != b.current:
		b.marks = append(b.marks, mark{band: b.current})
		return b.kernel.command(b.current, actionMark, 0)
	}
	b.marks = append(b.marks, mark{band: b.current, tail: true})
	return b.switchBands()
}

func (b *buffer) switchBands() error {
	old, next := b.current, b.spare()
	if err := b.kernel.command(next, actionMark, 0); err != nil { // it may still pass
		return err
	}
	if err := b.kernel.command(next, actionLimit, room); err != nil {
		return err
	}
	if err := b.kernel.steer(next); err != nil {
		return err
	}
	b.current = next
	// A packet whose priority is the ID of a class bypasses the steering. It must not join an epoch that has ended.
	return b.kernel.command(old, actionLimit, 0)
}

func (b *buffer) release() error {
	if len(b.marks) == 0 {
		return nil
	}
	m := b.marks[0]
	b.marks = append(b.marks[:0], b.marks[1:]...)
	if !m.tail {
		return b.kernel.command(m.band, actionRelease, 0)
	}
	if err := b.kernel.command(m.band, actionMark, 0); err != nil {
		return err
	}
	if err := b.kernel.command(m.band, actionRelease, 0); err != nil {
		return err
	}
	return b.keepOrder(m.band)
}

func (b *buffer) pass() error {
	b.passing, b.marks = true, nil
	if b.bands > 1 { // the spare band has the older packets
		if err := b.kernel.command(b.spare(), actionPass, 0); err != nil {
			return err
		}
		if err := b.keepOrder(b.spare()); err != nil {
			return err
		}
	}
	return b.kernel.command(b.current, actionPass, 0)
}

// A band drains in a soft interrupt, usually before it is first asked. Order is not worth a stalled guest, so the wait is bounded.
const drainPolls, drainPause = 20, 200 * time.Microsecond

// keepOrder follows the release of a band's last packets. sch_prio serves band 0 first, so band 1 must drain before band 0 is released.
func (b *buffer) keepOrder(band int) error {
	if band == 0 {
		return nil
	}
	for range drainPolls {
		if n, err := b.kernel.queued(band); n == 0 || err != nil {
			return err
		}
		time.Sleep(drainPause)
	}
	return nil
}
