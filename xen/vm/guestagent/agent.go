// Package guestagent talks to QEMU's guest agent through a serial port. It finds out whether the guest answers and which addresses it has,
// and freezes its file systems for an image of its disks. Protection never depends on it.
//
// All replies are untrusted: their length and their time are bounded, and only numbers and parsed addresses leave this package.
//
// No failure may leave a guest frozen. So each check asks the agent for its state, and thaws a guest that is
// frozen. The first check follows at once when a daemon finds, resumes or receives a guest. Checks and freezes take turns on the port.
package guestagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/xen/hypervisor"
)

const (
	// checkInterval is the time between two checks, and checkTime how long the agent has for one.
	checkInterval, checkTime = 10 * time.Second, 10 * time.Second
	// An agent that has never answered is looked for less often after searchTime, because most guests have none.
	searchTime, searchInterval = 10 * time.Minute, time.Minute
	// addressInterval is how often the addresses are read.
	addressInterval = time.Minute
	maxAddresses    = 16
	// maxAbsences is how many checks in a row may find the port closed, before the agent counts as stopped. Linux also closes it for
	// the moment of a cooperative checkpoint.
	maxAbsences = 3

	// freezeTime is how long a guest may take to write its caches back, or to have its applications do so.
	freezeTime = time.Minute
	// maxFrozen is how long it then stays frozen at most. VSS gives up after as long.
	maxFrozen = 10 * time.Second
)

// State is what the checks have found.
type State struct {
	// Found says that the agent has answered, and has not been stopped since. A guest that hangs does not close its port.
	Found bool
	// Silent is for how long it has left checks unanswered since, or has failed to thaw. The time in which its port did not work is left out.
	Silent    time.Duration
	Addresses []netip.Addr
}

// Agent is that of one running guest. It is safe for concurrent use.
type Agent struct {
	open func() (io.ReadWriteCloser, error)
	turn chan struct{} // has an element while the port is in use
	// mustThaw says that a freeze has had no answer. The agent may then have run its hooks, and yet not count as frozen.
	mustThaw atomic.Bool
}

// New returns the agent behind a port. Closing the port must interrupt a read or write.
func New(open func() (io.ReadWriteCloser, error)) *Agent {
	return &Agent{open: open, turn: make(chan struct{}, 1)}
}

// Watch checks the agent until ctx ends, and reports each change.
func (a *Agent) Watch(ctx context.Context, report func(State)) {
	var state State
	var addressesAt time.Time
	began, absences := time.Now(), 0
	for checkedAt := began; ; {
		next, withAddresses := state, time.Since(addressesAt) >= addressInterval
		addresses, err := a.check(ctx, withAddresses)
		if absences++; !errors.Is(err, hypervisor.ErrNoAgent) {
			absences = 0
		}
		switch {
		case absences >= maxAbsences && state.Found:
			next, addressesAt, began = State{}, time.Time{}, time.Now()
		case err == nil && withAddresses:
			next, addressesAt = State{Found: true, Addresses: addresses}, time.Now()
		case errors.Is(err, errNoAddresses):
			next.Found, next.Silent, addressesAt = true, 0, time.Now()
		case err == nil:
			next.Silent = 0
		case state.Found && errors.Is(err, errSilent), errors.Is(err, errStaysFrozen):
			next.Found = true
			next.Silent += min(time.Since(checkedAt), checkInterval+checkTime) // for longer, this host was at fault
		}
		if checkedAt = time.Now(); ctx.Err() != nil {
			return
		}
		if next.Found != state.Found || next.Silent != state.Silent || !slices.Equal(next.Addresses, state.Addresses) {
			state = next
			report(state)
		}
		pause := checkInterval
		if !state.Found && time.Since(began) > searchTime {
			pause = searchInterval
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// check thaws the guest if it is frozen. A refusal counts as an answer, because the guest's owner may have disabled any command.
func (a *Agent) check(ctx context.Context, withAddresses bool) ([]netip.Addr, error) {
	s, err := a.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer s.close()
	var status string
	if err = s.call(checkTime, "guest-fsfreeze-status", &status); status == "frozen" || a.mustThaw.Load() {
		_, err = a.thaw(s)
	}
	switch refused := errors.Is(err, errRefused); {
	case refused && status == "frozen":
		return nil, errStaysFrozen
	case err != nil && !refused:
		return nil, err
	case !withAddresses:
		return nil, nil
	}
	var nics []nic
	switch err := s.call(checkTime, "guest-network-get-interfaces", &nics); {
	case errors.Is(err, errRefused):
		return nil, nil
	case err != nil:
		return nil, errNoAddresses
	}
	return addressesOf(nics), nil
}

var (
	// errNoAddresses is no silence: the agent has just answered, and a long reply takes a busy host long on an emulated serial port.
	errNoAddresses = errors.New("the guest agent has not sent its addresses in time")
	// errStaysFrozen counts as silence, because such a guest serves nobody.
	errStaysFrozen = errors.New("the guest agent cannot thaw the guest")
)

// thaw returns how many file systems were frozen.
func (a *Agent) thaw(s *session) (count int, err error) {
	err = s.call(freezeTime, "guest-fsfreeze-thaw", &count)
	a.mustThaw.Store(errors.Is(err, errSilent))
	return count, err
}

// nic is a GuestNetworkInterface of the agent's schema.
type nic struct {
	Addresses []struct {
		Text string `json:"ip-address"`
	} `json:"ip-addresses"`
}

// addressesOf returns those by which clients could reach the guest.
func addressesOf(nics []nic) (addresses []netip.Addr) {
	for _, n := range nics {
		for _, a := range n.Addresses {
			address, err := netip.ParseAddr(a.Text)
			address = address.WithZone("") // which could be any text
			if err == nil && address.IsGlobalUnicast() && len(addresses) < maxAddresses && !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses
}

// WhileFrozen calls do exactly once: with the guest's file systems frozen, if that is possible. It returns nil if they were frozen for
// all of that time, and else the reason. The guest is thawed after maxFrozen even if do has not returned, and also if ctx has ended.
func (a *Agent) WhileFrozen(ctx context.Context, do func()) error {
	s, err := a.connect(ctx)
	if err != nil {
		do()
		return err
	}
	s.outliveContext()
	var frozen int
	if err = s.call(freezeTime, "guest-fsfreeze-freeze", &frozen); err != nil || frozen == 0 {
		_, _ = a.thaw(s) // its hooks may have locked a database all the same; if this has no answer, the next check repeats it
		s.close()
		do()
		return cmp.Or(err, errors.New("it has no file system that can be frozen"))
	}

	done, thawed := make(chan struct{}), make(chan error, 1)
	go func() {
		defer s.close()
		var late error
		select {
		case <-done:
		case <-time.After(maxFrozen):
			late = fmt.Errorf("it was thawed early, after %v", maxFrozen)
		}
		// With VSS, only this reply says whether the writes were held for the whole time.
		count, err := a.thaw(s)
		if err == nil && count == 0 {
			err = errors.New("something else had thawed it")
		}
		thawed <- cmp.Or(late, err)
	}()
	do()
	close(done)
	return <-thawed
}
