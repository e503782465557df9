package watch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
)

// GuestSource knows the guests of this host that are not the pool's. Package manage implements it, and says what its methods mean.
type GuestSource interface {
	UnmanagedGuests() (running map[string]bool, err error)
	DescribeGuest(name string, running bool) *v1.Guest
}

const (
	// scanInterval is how long a scan serves all members that ask.
	scanInterval = roundInterval / 2
	// scanWait is how long a report waits for a scan. A hung hypervisor must not hold up the rest of it.
	scanWait = roundWait / 2
	// describeInterval is how long a guest's description is kept. It takes dozens of reads of xenstore, and opens the guest's disks.
	describeInterval = 10 * time.Second
	// maxScanAge is the age beyond which a scan is not reported as current.
	maxScanAge = 5 * time.Second
)

// scanner lists this host's unmanaged guests, when it is asked, and one scan at a time.
type scanner struct {
	source    GuestSource
	described map[string]description // belongs to the scan that is running

	mu      sync.Mutex
	list    guestList
	scanned time.Time     // when the scan of list ended
	done    chan struct{} // closed when the running scan ends; nil: there is none
}

type description struct {
	guest   *v1.Guest // nil: there is no such guest
	running bool
	at      time.Time
}

// guests returns the result of a recent scan. It waits only briefly for a new one.
func (s *scanner) guests(ctx context.Context) guestList {
	s.mu.Lock()
	if s.done == nil && time.Since(s.scanned) >= scanInterval {
		s.done = make(chan struct{})
		go s.scan()
	}
	done := s.done
	s.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(scanWait):
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.scanned) > maxScanAge {
		return guestList{Error: "its hypervisor has not answered yet"}
	}
	return s.list
}

func (s *scanner) scan() {
	var list guestList
	running, err := s.source.UnmanagedGuests()
	if err != nil {
		list.Error = events.Reason(err)
	}
	described := make(map[string]description, len(running))
	for _, name := range slices.Sorted(maps.Keys(running)) {
		d := s.described[name]
		if d.running != running[name] || time.Since(d.at) >= describeInterval {
			d = description{s.source.DescribeGuest(name, running[name]), running[name], time.Now()}
		}
		described[name] = d
		if g := d.guest; g != nil {
			list.Guests = append(list.Guests, guest{g.Name, g.MemoryBytes, g.Vcpus, g.Running, g.Levels, g.Obstacle})
		}
	}
	s.described = described

	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.done)
	s.list, s.scanned, s.done = list, time.Now(), nil
}
