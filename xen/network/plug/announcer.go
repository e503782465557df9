package plug

import (
	"errors"
	"os"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// announcer keeps what an announcement needs, since the engine repeats it every second. It looks devices up again only after the kernel
// has reported a change to any.
type announcer struct {
	mu           sync.Mutex
	open, closed bool
	packets      int          // an AF_PACKET socket that receives nothing
	changes      int          // a netlink socket for notifications about devices
	nic          netlink.Link // nil: it has to be looked up
	bridge       netlink.Link // nil: the NIC is routed

	schedules map[int]*schedule // by the index of the uplink; they outlast a reset
}

// refresh makes the sockets and devices ready for use. The caller holds the lock.
func (a *announcer) refresh(name string) error {
	if a.closed {
		return os.ErrClosed
	}
	if !a.open {
		if err := a.openSockets(); err != nil {
			return err
		}
	}
	if changed := a.drainChanges(); !changed && a.nic != nil {
		return nil
	}
	a.nic, a.bridge = nil, nil
	nic, err := netlink.LinkByName(name)
	if err == nil && nic.Attrs().MasterIndex != 0 {
		a.bridge, err = netlink.LinkByIndex(nic.Attrs().MasterIndex)
	}
	if err == nil {
		a.nic = nic
	}
	return err
}

func (a *announcer) openSockets() (err error) {
	a.changes, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	err = unix.Bind(a.changes, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK})
	if err == nil {
		a.packets, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	}
	if err != nil {
		return errors.Join(err, unix.Close(a.changes))
	}
	a.open = true
	// Frames that a stalled NIC holds count against the socket, and must not block the caller for good.
	return unix.SetsockoptTimeval(a.packets, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Usec: 100_000})
}

// drainChanges discards the waiting notifications, and reports whether there were any. An error, such as an overflow, counts as one.
func (a *announcer) drainChanges() (changed bool) {
	for {
		if _, err := unix.Read(a.changes, make([]byte, 1)); err != nil {
			return changed || !errors.Is(err, unix.EAGAIN)
		}
		changed = true
	}
}

// reset closes the sockets. The caller holds the lock.
func (a *announcer) reset() {
	if a.open {
		_, _ = unix.Close(a.packets), unix.Close(a.changes)
	}
	a.open, a.nic = false, nil
}

func (a *announcer) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reset()
	a.closed = true
}
