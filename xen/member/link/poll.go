package link

import (
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// poller reads a connection, and for a moment looks for more in place of sleeping. A guest that writes one block after the other waits for this host each time,
// and to wake a thread takes longer than the write. It polls only while that has paid lately, so a quiet or distant host costs nothing.
type poller struct {
	socket syscall.RawConn
	most   time.Duration // that it polls for one read
	turn   *atomic.Bool  // taken by whoever polls: a host gives one processor to that at most

	record record
	muted  bool // the kernel wakes nobody for a small message
	reading
}

// small is the size of a write for which polling pays.
const small = 8 << 10

// record is how soon more has come of late.
type record int

const (
	// worthwhile is the record from which on a reader polls, and best the highest. A single late message, as behind a slow flush, does not end polling.
	worthwhile, best = 8, 16
	// late is what a late message costs, and an early one gains 1. So the record stays up only while two of three come early.
	late = 2
)

// note takes how a wait ended.
func (r *record) note(early bool) {
	if early {
		*r = min(*r+1, best)
	} else {
		*r = max(*r-late, 0)
	}
}

// reading is one read of a poller.
type reading struct {
	b     []byte
	n     int
	err   error
	began time.Time // to wait
	polls bool
}

func (p *poller) Read(b []byte) (int, error) {
	p.reading = reading{b: b, polls: p.record >= worthwhile && p.turn.CompareAndSwap(false, true)}
	defer p.stop()
	if closed := p.socket.Read(p.try); closed != nil {
		return 0, closed
	}
	switch {
	case p.err != nil:
		return 0, os.NewSyscallError("read", p.err)
	case p.n == 0:
		return 0, io.EOF
	case p.n > 2*small: // there is much to do, and no processor to spare
		p.record.note(false)
	case !p.began.IsZero():
		p.record.note(time.Since(p.began) < p.most)
	}
	return p.n, nil
}

// try reads until something has come, or it is time to sleep.
func (p *poller) try(fd uintptr) (done bool) {
	for {
		if p.n, p.err = unix.Read(int(fd), p.b); p.err != unix.EAGAIN && p.err != unix.EINTR {
			return true
		}
		if p.began.IsZero() {
			p.began = time.Now()
		}
		if p.polls && time.Since(p.began) < p.most {
			p.mute(fd, true)
			yield()
			continue
		}
		if p.stop(); !p.muted {
			return false
		}
		p.mute(fd, false) // and look once more: what came until now has woken nobody
	}
}

// stop lets somebody else poll.
func (p *poller) stop() {
	if p.polls {
		p.polls = false
		p.turn.Store(false)
	}
}

// yield has whoever has work go first.
func yield() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// mute says whether the kernel keeps small messages to itself. Else it wakes a thread of Go's runtime for each, although the poller has taken it.
func (p *poller) mute(fd uintptr, on bool) {
	if p.muted == on {
		return
	}
	least := 1
	if p.muted = on; on {
		least = 4 * small
	}
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, least) // any open socket takes that
}
