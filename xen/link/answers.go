package link

import (
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

// answers takes what comes back over a connection for data. Its reader sleeps until something comes, but whoever waits for an answer may look for it himself.
// That spares a guest that writes one block after the other a thread's sleep for each. Nobody holds the connection while he waits, so either may take a message.
type answers struct {
	from   receiver
	in     *sealed
	socket syscall.RawConn

	mu     sync.Mutex
	fd     uintptr   // of the socket, while somebody reads
	ended  bool      // nothing more is taken
	asked  time.Time // since when somebody waits; zero: nobody does
	record record
}

func (n *Net) newAnswers(r route, c sealedWays) *answers {
	a := &answers{from: receiver{n: n, link: r.link, from: r.to, in: c}, in: c.in, socket: c.in.wire.socket()}
	a.in.wire.source = a
	return a
}

// errNothing says that a reader would have to wait.
var errNothing = errors.New("link: nothing has come")

// Read reads what has come. Its caller holds mu.
func (a *answers) Read(b []byte) (int, error) {
	switch n, err := unix.Read(int(a.fd), b); {
	case err == unix.EAGAIN || err == unix.EINTR:
		return 0, errNothing
	case err != nil:
		return 0, err
	case n == 0:
		return 0, io.EOF
	default:
		return n, nil
	}
}

// found is what a look at the connection brings.
type found struct {
	message *model.Message // nil: none has come whole
	more    bool           // has been read already, and so wakes nobody
	ended   bool
}

// look takes the next message. It never waits.
func (a *answers) look(fd uintptr) (f found) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fd = fd; a.ended || errors.Is(a.in.peek(), errNothing) {
		return found{ended: a.ended}
	}
	m, ok := a.from.next()
	a.ended = !ok
	a.note(time.Since(a.asked) < a.from.n.cfg.Poll)
	return found{m, ok && !a.in.wire.quiet(), a.ended}
}

// note ends a wait, if there is one. Its caller holds mu.
func (a *answers) note(early bool) {
	if !a.asked.IsZero() {
		a.asked = time.Time{}
		a.record.note(early)
	}
}

// pass hands on what was found.
func (a *answers) pass(f found) {
	if f.message != nil {
		a.from.n.cfg.Message(a.from.link, f.message, !f.more)
	}
}

// read takes answers until none come any more.
func (a *answers) read() {
	var f found
	look := func(fd uintptr) (done bool) {
		f = a.look(fd)
		return f.message != nil || f.ended
	}
	for a.socket.Read(look) == nil && !f.ended {
		a.pass(f)
	}
}

// begin notes that somebody waits, and reports whether answers have come early enough of late to poll for them.
func (a *answers) begin(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.note(false) // the last one's answer has not come this way
	a.asked = now
	return a.record >= worthwhile
}

// Await is for whoever has sent a write that came alone, and has nothing to do until it is done. He takes its answer himself if that comes within a moment:
// Config.Message is then called from here. It is optional, and returns at once where answers have taken longer of late.
func (n *Net) Await(done func() bool) {
	a := n.awaited.Swap(nil)
	if a == nil || n.cfg.Poll == 0 || done() {
		return
	}
	began := time.Now()
	if !a.begin(began) || !n.polling.CompareAndSwap(false, true) {
		return
	}
	defer n.polling.Store(false)
	var f found
	look := func(fd uintptr) { f = a.look(fd) }
	for a.socket.Control(look) == nil {
		if f.ended {
			_ = a.in.wire.Close() // which the reader may not find out otherwise
			return
		}
		if a.pass(f); f.more {
			continue
		}
		if done() || time.Since(began) >= n.cfg.Poll {
			return
		}
		yield()
	}
}
