package daemon

import "sync"

// loop does calls one at a time, in the order in which they come. Nobody has it for himself: whoever calls while nothing is being done does it, and what others want
// meanwhile. So a request of a guest's disk goes through the daemon without waiting for another thread. On a busy host that takes longer than all else.
type loop struct {
	mu    sync.Mutex
	moved *sync.Cond
	calls []wanted
	spare []wanted
	busy  bool // somebody is at it
	ended bool

	// These belong to whoever is at it.
	from caller // of the present call
	rest int    // calls of those taken out that wait behind it
	left errand // to be done beside the loop
}

// wanted is a call that waits.
type wanted struct {
	do   func()
	from caller
}

// errand is something that takes time, for the worker or, if there is none, a goroutine of its own.
type errand struct {
	do     func(caller)
	worker *worker
}

// caller is how whoever calls the loop stands.
type caller uint8

const (
	// many: others like it come right behind. What it leads to may wait a little, and leave together with what they lead to.
	many caller = iota
	// one comes by itself, and somebody waits.
	one
	// idle is one who has nothing better to do. He may also do what his call leaves to be done beside the loop.
	idle
)

// waiting is how many calls may wait before their callers do.
const waiting = 4096

// newLoop returns one that does nothing before release.
func newLoop() *loop {
	l := &loop{busy: true}
	l.moved = sync.NewCond(&l.mu)
	return l
}

// call has f done, by this goroutine or another one. It returns false if the loop has ended.
func (l *loop) call(f func(), from caller) bool {
	l.mu.Lock()
	for len(l.calls) >= waiting && !l.ended {
		l.moved.Wait()
	}
	if l.ended {
		l.mu.Unlock()
		return false
	}
	l.calls = append(l.calls, wanted{f, from})
	if l.busy {
		l.mu.Unlock()
		return true
	}
	l.busy = true
	last := l.work()
	switch {
	case last.do == nil:
	case from == idle:
		last.do(one)
	default:
		last.pass(from)
	}
	return true
}

// soon has f done after the present call, or by another goroutine if there is none. It never waits.
func (l *loop) soon(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, wanted{f, one})
	if !l.busy && !l.ended {
		l.busy = true
		go l.release()
	}
}

// beside has f done beside the loop, because it takes time. It is for calls.
func (l *loop) beside(f func()) { l.leave(errand{do: func(caller) { f() }}) }

// leave does so with an errand, which learns how it stands if it calls the loop in turn.
func (l *loop) leave(e errand) {
	l.left.pass(many)
	l.left = e
}

// pass has the errand done by somebody else, if there is one. That of a call which came by itself answers by itself, and waits for no others.
func (e errand) pass(from caller) {
	switch {
	case e.do == nil:
	case e.worker == nil:
		go e.do(from)
	default:
		e.worker.add(func() { e.do(from) })
	}
}

// last reports whether nothing seems to come behind the present call. It is for calls.
func (l *loop) last() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.from != many && l.rest == 0 && len(l.calls) == 0
}

// release lets calls begin.
func (l *loop) release() {
	l.mu.Lock()
	l.work().pass(many)
}

// work does everything that waits, and returns what is left to be done beside the loop. It begins with mu held, and ends without.
func (l *loop) work() errand {
	for len(l.calls) > 0 && !l.ended {
		now := l.calls
		l.calls = l.spare[:0]
		l.moved.Broadcast()
		l.mu.Unlock()
		for i, w := range now {
			l.left.pass(many) // others wait, and this must not
			l.left = errand{}
			l.from, l.rest = w.from, len(now)-i-1
			w.do()
			now[i] = wanted{}
		}
		l.mu.Lock()
		l.spare = now
	}
	last := l.left
	l.left = errand{}
	l.busy = false
	l.moved.Broadcast()
	l.mu.Unlock()
	return last
}

// end returns when nothing is being done, and nothing will be.
func (l *loop) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.moved.Broadcast()
	for l.busy {
		l.moved.Wait()
	}
}
