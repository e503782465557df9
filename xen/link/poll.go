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
}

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

func (p *poller) Read(b []byte) (n int, err error) {
	var began time.Time // to wait
	polls := p.record >= worthwhile && p.turn.CompareAndSwap(false, true)
	stop := func() {
		if polls {
			polls = false
			p.turn.Store(false)
		}
	}
	defer stop()
	if closed := p.socket.Read(func(fd uintptr) (done bool) {
		for {
			if n, err = unix.Read(int(fd), b); err != unix.EAGAIN && err != unix.EINTR {
				return true
			}
			if began.IsZero() {
				began = time.Now()
			}
			if polls && time.Since(began) < p.most {
				p.mute(fd, true)
				_, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // whoever has work goes first
				continue
			}
			if stop(); !p.muted {
				return false // sleep
			}
			p.mute(fd, false) // and look once more: what came until now has woken nobody
		}
	}); closed != nil {
		return 0, closed
	}
	switch {
	case err != nil:
		return 0, os.NewSyscallError("read", err)
	case n == 0:
		return 0, io.EOF
	case n > 2*small: // there is much to do, and no processor to spare
		p.record.note(false)
	case !began.IsZero():
		p.record.note(time.Since(began) < p.most)
	}
	return n, nil
}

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
