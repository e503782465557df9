package echo

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/nonblock"
)

// longestPoll bounds the busy-polling for one answer.
const longestPoll = time.Millisecond

// polling is set while an Asker busy-polls: a host gives one processor to that at most.
var polling atomic.Bool

// Asker asks the questions of tickets at one address. It is for one goroutine at a time.
//
// An answer from a nearby host takes about as long as it would to sleep and wake up, so the Asker polls for it. It does so for no longer
// than it has been idle since the last answer, which leaves a busy guest its processor.
type Asker struct {
	sleeping net.Conn
	// polled is a second socket, of which Go's runtime does not know. It would wake a thread for each answer.
	polled int

	answeredAt time.Time
	roundTrip  time.Duration // of the last answer
}

// Dial returns an Asker that sends from an address of this host.
func Dial(from netip.Addr, to netip.AddrPort) (*Asker, error) {
	dial := func() (*net.UDPConn, error) {
		return net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.UDPAddrFromAddrPort(to))
	}
	second, err := dial()
	if err != nil {
		return nil, err
	}
	defer second.Close()
	polled, err := duplicate(second)
	if err != nil {
		return nil, fmt.Errorf("duplicate a socket: %w", err)
	}
	sleeping, err := dial()
	if err != nil {
		return nil, errors.Join(err, unix.Close(polled))
	}
	return &Asker{sleeping: nonblock.Wrap(sleeping), polled: polled}, nil
}

func duplicate(conn *net.UDPConn) (copied int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(fd uintptr) { copied, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	return copied, errors.Join(closed, err)
}

// Close closes the sockets.
func (a *Asker) Close() error { return errors.Join(a.sleeping.Close(), unix.Close(a.polled)) }

// Ask sends a ticket's question, and returns nil if its answer comes in time. Any other datagram is ignored.
func (a *Asker) Ask(t Ticket, timeout time.Duration) (err error) {
	began := time.Now()
	budget := min(began.Sub(a.answeredAt), longestPoll)
	if a.roundTrip <= budget && polling.CompareAndSwap(false, true) {
		err = a.poll(&t, began.Add(budget), began.Add(timeout))
		polling.Store(false)
	} else {
		err = a.sleep(&t, began.Add(timeout))
	}
	a.answeredAt = time.Now()
	a.roundTrip = a.answeredAt.Sub(began)
	return err
}

func (t *Ticket) answeredBy(datagram []byte) bool {
	return subtle.ConstantTimeCompare(datagram, t.answer[:]) == 1
}

func (a *Asker) sleep(t *Ticket, deadline time.Time) error {
	if _, err := a.sleeping.Write(t.question[:]); err != nil {
		return err
	}
	if err := a.sleeping.SetReadDeadline(deadline); err != nil {
		return err
	}
	defer a.sleeping.SetReadDeadline(time.Time{}) // or its timer would wake the process
	var datagram [secretBytes + 1]byte
	for {
		if n, err := a.sleeping.Read(datagram[:]); err != nil || t.answeredBy(datagram[:n]) {
			return err
		}
	}
}

func (a *Asker) poll(t *Ticket, busyUntil, deadline time.Time) error {
	if _, err := nonblock.Write(a.polled, t.question[:]); err != nil {
		return os.NewSyscallError("write", err)
	}
	var datagram [secretBytes + 1]byte
	for {
		now := time.Now() // first, so that an answer which has come while this thread did not run still counts
		n, err := nonblock.Read(a.polled, datagram[:])
		switch {
		case err == nil && t.answeredBy(datagram[:n]):
			return nil
		case err != nil && err != unix.EAGAIN && err != unix.EINTR:
			return os.NewSyscallError("read", err)
		case now.After(deadline):
			return os.ErrDeadlineExceeded
		case now.After(busyUntil): // until then it does not even yield, which could cost the reply another thread's whole time slice
			rest := unix.NsecToTimespec(int64(deadline.Sub(now)))
			_, _ = unix.Ppoll([]unix.PollFd{{Fd: int32(a.polled), Events: unix.POLLIN}}, &rest, nil) // the next read has the outcome
		}
	}
}
