package daemon

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// open ends the operations under way and opens the copy anew.
func (s *storage) open(id uint64, gen model.Gen) {
	ended, want, failed, stale, disks := s.end(), s.head, s.fails, s.stale, s.disks
	alone, twin, recoverProperties := s.v.instance == nil, s.v.waits(), s.recoverProperties()
	s.copy, s.opening, want.Made = nil, id, gen
	s.opener.add(func() {
		ended()
		s.v.failed("close the copy of its disk", s.shut((*disk.Copy).Close))
		if alone && s.v.d.cfg.Disks.Way != nil {
			s.sweep(disks, twin)
		}
		s.place.Failed = failed // operations begin when the guest has been led to the served disk: nobody writes beside the copy
		s.place.Stale = stale
		c, err := disk.Open(s.place, want)
		if errors.Is(err, unix.EROFS) && s.revive() {
			c, err = disk.Open(s.place, want)
		}
		s.place.Beside = s.place.Beside && err != nil
		if err == nil {
			if err = errors.Join(s.held.Replay(c), s.held.Settle(c, false)); err != nil {
				err = errors.Join(err, c.Abandon())
			} else {
				s.using = c
			}
		}
		if err == nil {
			recoverProperties()
		}
		s.v.d.call(func() { s.opened(id, c, err) })
	})
}

// revive has the file system with the copies used again that the kernel made read-only, and reports whether it is. It is for the opener.
func (s *storage) revive() bool {
	s.v.failed("close the journal of its disk", s.held.LetGo())
	anew, err := s.place.Revive()
	if err != nil {
		s.v.d.log.Debug("the file system with the copies stays read-only", "reason", err)
		return false
	}
	if anew {
		s.v.d.call(func() {
			host := s.v.d.memberName(s.v.d.cfg.Engine.ID)
			s.v.d.operators.say(warning, "revived", "", host,
				"The file system with copies on %s had become read-only after an error of its disk. It was checked, and is used again. Look at the disk.", host)
		})
	}
	return true
}

// shut ends the use of the copy, if there is one open. It is for the opener.
func (s *storage) shut(end func(*disk.Copy) error) error {
	c := s.using
	if s.using = nil; c == nil {
		return nil
	}
	return end(c)
}

// opened tells the engine what became of an opening. If the copy was given up since, whoever did so closes it.
func (s *storage) opened(id uint64, c *disk.Copy, err error) {
	ev := s.event(model.EventOpened, id, err)
	if s.wrong == nil {
		s.since = time.Now()
	}
	s.wrong = err
	switch {
	case err == nil && id != s.opening:
		ev.Flags |= model.FlagError
	case err == nil:
		state := c.Marks().State()
		s.copy, s.fails = c, false
		ev.Count, ev.Data, ev.Changed = s.head.Extents, state.Marked.Bytes(), state.Changed.Bytes()
		if c.Lost() {
			ev.Flags |= model.FlagLost
		}
	}
	s.v.d.step(&ev)
}

// rememberEvery is how often it is written down on the system disk what copies have promised.
const rememberEvery = 2 * time.Second

func (d *Daemon) rememberPromises() {
	for _, v := range d.vms {
		if v.storage != nil {
			v.storage.remember()
			v.storage.tidy()
		}
	}
}

// remember writes it down, if the copy is open.
func (s *storage) remember() {
	if c := s.copy; c != nil {
		s.opener.add(func() { s.v.failed("write down what the copy has promised", c.Remember()) })
	}
}

// close lets go of the copy. It is complete then.
func (s *storage) close() {
	s.withdraw()
	ended := s.end()
	s.copy = nil
	s.opener.add(func() {
		ended()
		s.v.failed("close the copy of its disk", s.shut(func(c *disk.Copy) error { return errors.Join(c.Close(), c.Remember()) }))
		s.v.failed("close the journal of its disk", s.held.Close())
	})
	s.opener.wait()
}

// erase removes the copy if it was made for an earlier generation.
func (s *storage) erase(gen model.Gen) {
	ended := s.end()
	s.copy, s.opening = nil, 0
	s.opener.add(func() {
		ended()
		_ = s.shut((*disk.Copy).Abandon)
		s.v.failed("close the journal of its disk", s.held.Close())
		s.v.failed("remove the copy of its disk", disk.Erase(s.place, gen))
	})
}

// release leaves the disk to whoever wants it, if the copy was made up to a generation, and forgets the rest.
func (s *storage) release(gen model.Gen) {
	s.withdraw()
	ended := s.end()
	s.copy, s.opening = nil, 0
	s.opener.add(func() {
		ended()
		s.v.failed("close the copy of its disk", s.shut(func(c *disk.Copy) error { return errors.Join(s.held.Settle(c, true), c.Close()) }))
		s.v.failed("close the journal of its disk", s.held.Close())
		s.v.failed("leave its disk", disk.Release(s.place, gen))
	})
}
