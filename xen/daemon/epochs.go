package daemon

import (
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// Writes of a guest whose memory this host keeps too wait for the checkpoint that has them (R6):
//
//	MsgWrite ─► hold ─► seal, with the checkpoint ─► apply
//	                └─► discard: the guest goes on without them

// hold keeps what arrived of a guest's write until its epoch is acknowledged. If there is no room for it, that epoch is never sealed.
func (s *storage) hold(e *model.Effect) {
	data, err := s.incoming.take(e.Session, uint64(e.Seq)), errGivenWay
	if data.Discard {
		s.held.HoldDiscard(e.Seq, e.IO.Sector, e.IO.Count)
		return
	}
	if data.Bytes != nil {
		err = s.held.Hold(e.Seq, e.IO.Sector, data.Bytes)
	}
	if err != nil && (s.unheld == 0 || e.Seq < s.unheld) {
		s.unheld, s.cramped = e.Seq, err
	}
}

// seal makes the writes up to the last one of an epoch one unit with its checkpoint, and durable if the guest asked for that. After an error the copy
// is given up.
func (s *storage) seal(last model.Seq, durable bool, then func(error)) {
	lacks := error(nil)
	if s.unheld != 0 && s.unheld <= last {
		lacks = s.cramped
	}
	s.begin(false, func(c *disk.Copy) error {
		if lacks != nil || !durable {
			return lacks
		}
		return s.held.Seal(c, last)
	}, func(err error) {
		if err == nil && s.unheld == 0 {
			s.cramped = nil
		}
		then(err)
	})
}

// apply has the copy take the writes up to the last one of an epoch. What it returns waits for that.
func (s *storage) apply(last model.Seq) (settled func() error) {
	s.held.Apply(last)
	outcome := s.always(func(c *disk.Copy) error { return s.held.Settle(c, false) })
	return func() error { return <-outcome }
}

// discard forgets what waits, also what was sealed durably and is not on the copy.
func (s *storage) discard() {
	s.held.Discard()
	s.unheld = 0
	if s.copy != nil {
		s.begin(true, func(*disk.Copy) error { return nil }, func(error) {})
	}
}

// late are requests of a guest that goes on after it stood still for a checkpoint. The engine hears of them when it knows of the checkpoint, which
// must not have them.
type late struct {
	mu    sync.Mutex
	shut  bool
	calls []func()
}

// keep keeps a call if it has to wait.
func (l *late) keep(call func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shut {
		l.calls = append(l.calls, call)
	}
	return l.shut
}

// begin is called before the guest goes on, end by the loop.
func (l *late) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shut = true
}

func (l *late) end() {
	l.mu.Lock()
	calls := l.calls
	l.shut, l.calls = false, nil
	l.mu.Unlock()
	for _, call := range calls {
		call()
	}
}
