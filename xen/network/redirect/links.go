package redirect

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/netconf"
	"holdfast/xen/network/netdev"
)

// Links knows whether the networks of a host's bridges work. The list of devices is long on a host with many guests, so it is read only after
// the kernel said that something changed.
type Links struct {
	news     *nl.NetlinkSocket // nil: the kernel cannot be listened to
	switches switchCache
	root     netconf.Root // see Remember
	file     string

	trunkFailures trunkFailures

	// These belong to the caller of Repair.
	stored   []byte // what the file has
	repaired int    // the version of the last topology

	mu      sync.Mutex
	all     topology
	history history
	changed bool
	deaf    bool          // nobody tells, so every look reads the list
	next    chan struct{} // closed with the next change
}

// guessEvery is how often a device may have changed if the kernel cannot be listened to.
const guessEvery = 10 * time.Millisecond

// Next returns a channel that is closed as soon as a device may have changed.
func (l *Links) Next() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deaf {
		guess := make(chan struct{})
		time.AfterFunc(guessEvery, func() { close(guess) })
		return guess
	}
	return l.next
}

// Watch begins to listen to the kernel. What prevents that makes looks slower and no worse.
func Watch() *Links {
	l := &Links{changed: true, next: make(chan struct{}), history: history{Ports: map[string]port{}, Bridges: map[string]int{}}}
	l.trunkFailures.byNetwork = map[[2]string]trunkFailure{}
	news, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK)
	if err != nil {
		l.deaf = true
		return l
	}
	l.news = news
	go l.listen()
	return l
}

// listen notes that something changed, as long as the kernel can be heard. If it had more to say than there was room for, something did as well.
func (l *Links) listen() {
	for heard := true; heard; {
		_, _, err := l.news.Receive()
		heard = err == nil || errors.Is(err, unix.ENOBUFS)
		l.mu.Lock()
		l.changed, l.deaf = true, !heard
		close(l.next)
		l.next = make(chan struct{})
		l.mu.Unlock()
	}
}

// Close ends Watch.
func (l *Links) Close() {
	if l.news != nil {
		l.news.Close()
	}
}

// expire makes the next look read the list of devices.
func (l *Links) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed = true
}

// list returns the host's devices as they are.
func (l *Links) list() (topology, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.changed {
		return l.all, nil
	}
	l.changed = l.deaf // before the list is read: what changes meanwhile counts
	all, err := readTopology()
	if err != nil {
		l.changed = true
		return topology{}, err
	}
	l.history.observe(all, l.root)
	all.known, all.version = maps.Clone(l.history.Ports), l.all.version+1
	l.all = all
	return all, nil
}

// Work reports whether the networks of all these bridges work. One port of each leads out of this host and has a carrier, or
// it is meant only for guests. A bridge that is unknown is in the error, and counts as one that works.
func (l *Links) Work(bridges []string) (works bool, err error) {
	networks := make([]Network, len(bridges))
	for i, bridge := range bridges {
		networks[i].Bridge = bridge
	}
	return l.Reach(networks)
}

// Reach is like Work, for networks that may have VLANs. Each VLAN that has uplinks needs one with a carrier.
func (l *Links) Reach(networks []Network) (works bool, err error) {
	if len(networks) == 0 {
		return true, nil
	}
	t, err := l.list()
	if err != nil {
		return true, err
	}
	works = true
	for _, n := range networks {
		byVLAN, unknown := l.uplinksByVLAN(t, n)
		bridge := t.byName[n.Bridge]
		leavesHost := slices.ContainsFunc(byVLAN, func(u uplinkSet) bool { return !u.guestOnly() })
		setDown := leavesHost && netdev.IsLinuxBridge(bridge) && !isUp(bridge)
		works = works && !setDown && t.allUp(byVLAN)
		err = errors.Join(err, unknown)
	}
	return works, err
}
