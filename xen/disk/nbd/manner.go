package nbd

import (
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/turns"
)

// manner is how a client asks, as the reader of its connection finds. The reader carries out by himself what comes alone, which saves waking a thread.
// But a disk can do several things at once, and would get the requests of such a client one by one.
type manner struct {
	together int  // so many requests still count as such that come together
	slow     bool // the last one kept the reader away
}

const (
	// patience is how many requests have to come alone before a client counts as one that asks for one thing after the other.
	patience = 64
	// brief is how long a request may wait for the reader. To wake a thread for it would take about as long.
	brief = 50 * time.Microsecond
)

// alone takes note of a request. followed: the next one is there already; overlaps: it came before an earlier one had its answer.
func (m *manner) alone(followed, overlaps bool) bool {
	if followed || overlaps && m.slow {
		m.together = patience
	}
	if m.slow = false; m.together == 0 {
		return true
	}
	m.together--
	return false
}

// timed has the reader carry out a request, and reports whether he is still the reader then.
func (m *manner) timed(r *turns.Reader, do func()) bool {
	began := time.Now()
	still := r.Do(do)
	m.slow = time.Since(began) > brief
	return still
}

// unread reports whether a request waits for a reader who has been away. After an answer it could not be told from one that waited for the answer.
func (c *conn) unread() (waits bool) {
	if c.direct == nil || c.reader.Away() <= brief {
		return false
	}
	_ = c.direct.Control(func(fd uintptr) {
		n, err := unix.IoctlGetInt(int(fd), unix.SIOCINQ)
		waits = err == nil && n > 0
	})
	return waits
}
