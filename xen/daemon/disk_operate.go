package daemon

import (
	"errors"
	"fmt"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// operate does what the guest, or the mirror, wants of this copy.
func (s *storage) operate(e *model.Effect) {
	switch e.IO.Op {
	case model.OpRead:
		s.read(e.ID, &e.IO, e.ID)
	case model.OpWrite:
		if e.Flags.Has(model.FlagRemote) { // what the other copy could read
			s.write(e.ID, &e.IO, s.copies.take(e.Session, e.ID))
		} else {
			s.write(e.ID, &e.IO, s.dataOf(e.ID, &e.IO).Held())
		}
	default:
		s.run(e.ID, false, (*disk.Copy).Flush, nil)
	}
}

// dataOf returns the data of the guest's write, which the operation stands for from the first effect that names it. Without bytes: it is gone.
func (s *storage) dataOf(operation uint64, io *model.IO) sums.Data {
	data := s.requests.get(0, operation)
	if data.Missing() && s.front != nil {
		if data = s.front.written(io.ID); !data.Missing() {
			s.requests.put(0, operation, data.Held())
		}
	}
	return data
}

// readExtent reads an extent that is to be copied, and keeps it under a number.
func (s *storage) readExtent(id uint64, extent uint32, into *parcels, number uint64) {
	var data []byte
	s.run(id, false, func(c *disk.Copy) (err error) {
		data, err = c.ReadExtent(extent)
		return err
	}, func() { into.put(0, number, sums.Data{Bytes: data}) })
}

func (s *storage) read(id uint64, io *model.IO, answer uint64) {
	// An older version asks so for whole extents too, and the last one ends with the disk.
	data, sector := make([]byte, min(int64(io.Count)*disk.Sector, s.head.Size-int64(io.Sector)*disk.Sector)), io.Sector
	s.run(id, false, func(c *disk.Copy) error { return c.Read(sector, data) }, func() { s.answers.put(0, answer, sums.Data{Bytes: data}) })
}

// sum tells the engine what the copy has in an extent.
func (s *storage) sum(id uint64, extent uint32) {
	var sum uint64
	var sure bool
	s.begin(false, func(c *disk.Copy) (err error) {
		sum, sure, err = c.SumExtent(extent)
		return err
	}, func(err error) {
		ev := s.event(model.EventDisk, id, err)
		if ev.Sum = sum; !sure {
			ev.Flags |= model.FlagUnsure
		}
		s.v.d.step(&ev)
	})
}

// write writes to the copy, and releases the lease of the data then. A disk may take them long after the engine has given it up.
func (s *storage) write(id uint64, io *model.IO, data sums.Data) {
	sector, count, durable, by := io.Sector, io.Count, io.FUA, &s.writer
	if durable || data.Discard {
		by = nil // it takes long, and others of its kind do not make it longer
	}
	s.leave(by, true, func(c *disk.Copy) error {
		if data.Discard {
			return c.Discard(sector, count, durable)
		}
		if data.Bytes == nil {
			return errGivenWay
		}
		defer data.Lease.Release()
		return c.WriteSummed(sector, data, durable)
	}, func(err error) {
		if err == nil && s.v.instance != nil {
			s.v.at(api.StageWriteLocalDone)
		}
		s.hear(model.EventDisk, id, err)
	})
}

// errGivenWay is why a write fails whose data had to make room: nobody acknowledges it, and the copy is brought up to date anew.
var errGivenWay = errors.New("the data of a write took too much room")

// run begins an operation on the copy; alone: it writes what belongs to no epoch. done follows in the loop if it succeeds, and then the engine hears of it.
func (s *storage) run(id uint64, alone bool, do func(*disk.Copy) error, done func()) {
	s.begin(alone, do, func(err error) {
		if err == nil && done != nil {
			done()
		}
		s.hear(model.EventDisk, id, err)
	})
}

// begin does so for whoever wants to know what came of it. If the operations are ended meanwhile, nobody does.
func (s *storage) begin(alone bool, do func(*disk.Copy) error, then func(error)) {
	s.leave(nil, alone, do, then)
}

// leave does so with a worker, if there is one.
func (s *storage) leave(by *worker, alone bool, do func(*disk.Copy) error, then func(error)) {
	c, life, under, before := s.copy, s.life, s.under, s.before
	if c == nil {
		s.v.d.soon(func() { then(errNotOpen) })
		return
	}
	under.Add(1)
	s.v.d.loop.leave(errand{worker: by, do: func(from caller) {
		before.Wait()
		err := s.held.Settle(c, alone)
		if err == nil {
			err = do(c)
		}
		under.Done()
		s.v.d.callFrom(func() {
			if s.life == life {
				then(err)
			}
		}, from)
	}})
}

var errNotOpen = errors.New("the copy is not open")

// always has something done on the copy, also if the operations are ended meanwhile, and tells what came of it.
func (s *storage) always(do func(*disk.Copy) error) <-chan error {
	c, before, under, outcome := s.copy, s.before, s.under, make(chan error, 1)
	if c == nil {
		outcome <- errNotOpen
		return outcome
	}
	under.Add(1)
	go func() {
		defer under.Done()
		before.Wait()
		outcome <- do(c)
	}()
	return outcome
}

func (s *storage) intend(e *model.Effect) {
	id, life := e.ID, s.life
	if s.copy == nil {
		s.tell(model.EventIntent, id, errNotOpen)
		return
	}
	then := func(err error) {
		s.v.d.call(func() {
			if s.life != life {
				return
			}
			if err == nil {
				s.v.at(api.StageIntentMarked)
			}
			s.hear(model.EventIntent, id, err)
		})
	}
	if e.Data == nil {
		s.copy.Marks().Intend(e.First, e.Last, then)
		return
	}
	extents, ok := e.Marks(int(s.head.Extents))
	if !ok {
		s.tell(model.EventIntent, id, fmt.Errorf("no set of %d extents", s.head.Extents))
		return
	}
	s.copy.Marks().IntendAll(extents, then)
}

// event returns what the engine is told of an operation that ended.
func (s *storage) event(kind model.EventKind, id uint64, err error) model.Event {
	ev := model.Event{Kind: kind, VM: s.v.id, ID: id}
	if err != nil {
		if kind != model.EventOpened || s.wrong == nil || s.wrong.Error() != err.Error() { // the engine tries again every second
			s.v.failed("the copy of its disk", err)
		}
		ev.Flags = model.FlagError
		if errors.Is(err, disk.ErrNowhere) {
			ev.Flags |= model.FlagUnsure
		}
		s.fails = s.fails || kind == model.EventDisk && !errors.Is(err, errNotOpen)
	}
	return ev
}

// hear tells the engine of an operation that ended. It is for calls of the loop, tell for effects.
func (s *storage) hear(kind model.EventKind, id uint64, err error) {
	ev := s.event(kind, id, err)
	s.v.d.step(&ev)
}

func (s *storage) tell(kind model.EventKind, id uint64, err error) {
	s.v.d.later(s.event(kind, id, err))
}

// end ends the operations under way, for the engine at once; what it returns waits until nothing of them reaches the copy any more.
func (s *storage) end() (wait func()) {
	s.fence(s.under.Wait)
	s.under = &sync.WaitGroup{}
	s.life++
	return s.before.Wait
}

// fence holds back all later operations until wait has returned and all earlier fences are lifted.
func (s *storage) fence(wait func()) {
	earlier := s.before
	s.before = &sync.WaitGroup{}
	s.before.Go(func() {
		earlier.Wait()
		wait()
	})
}
