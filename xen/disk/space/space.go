// Package space keeps snapshots and clones from taking the disk space that a host's VMs may still need.
//
// A guest's write needs a new block if the old one is shared or was never allocated. While a host has a snapshot or a clone, that
// much of its free space is reserved, and only the rest is room for anything else. A guest's write lowers the free space and the
// reservation alike, so what was admitted stays safe.
//
// The files that are created for a copy are allocated in full. What a guest discards in them is freed, and is reserved on any host.
//
// The package stores nothing and deletes nothing: it measures the files. Any goroutine but the loop may call it.
package space

import (
	"context"
	"sync/atomic"
	"time"

	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
)

// Config says where a host has its files.
type Config struct {
	Folder string // with the copies
	// Snapshots is the folder in it with the snapshots. Until it exists, only what was discarded is measured and reserved.
	Snapshots string
	Claims    *claim.Table
	CanClone  func(path, folder string) bool
	// Percent returns how much is reserved of what the VMs could need, from 0 to 100.
	Percent func() int
}

// Ledger is the account of one host.
type Ledger struct {
	cfg     Config
	changed chan struct{}

	forVMs    atomic.Int64 // bytes, as last measured, without what was discarded
	forWrites atomic.Int64 // bytes that were granted, and are not written yet

	coversHoles atomic.Bool

	mu       iolock.Mutex // held from a measurement to the decision that rests on it
	grants   []*Grant
	revision uint64 // counts admissions and refreshes, so that a slow measurement does not replace a newer one
}

// Usage is the space of a host that reserves some, in bytes. Members exchange it.
type Usage struct {
	Free      int64 `json:"free"`
	Reserved  int64 `json:"reserved"`  // it exceeds Free if another program has taken the space
	Snapshots int64 `json:"snapshots"` // what deleting all of them would free
	Low       bool  `json:"low,omitempty"`
}

// New returns a ledger. It does no I/O.
func New(cfg Config) *Ledger { return &Ledger{cfg: cfg, changed: make(chan struct{}, 1)} }

// Reserved returns how many bytes must stay free in the file system of a folder. It waits for no measurement but that of
// discarded space, of which a guest can free gigabytes in a moment.
func (l *Ledger) Reserved(folder string) int64 {
	if bytes := l.forVMs.Load() + l.forWrites.Load() + l.discarded(); bytes > 0 && sameFileSystem(folder, l.cfg.Folder) {
		return bytes
	}
	return 0
}

// Room returns how many bytes in a folder are free and not reserved.
func (l *Ledger) Room(folder string) (int64, error) {
	free, err := device.Room(folder)
	return max(0, free-l.Reserved(folder)), err
}

// Changed has Watch measure soon. The loop may call it too.
func (l *Ledger) Changed() {
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// Measure brings the reservation up to date. It returns nil for a host that reserves nothing, and leaves Usage.Snapshots 0.
func (l *Ledger) Measure() (*Usage, error) {
	s, err := l.refresh()
	if err != nil || !s.active && s.reserved == 0 {
		return nil, err
	}
	u := &Usage{Free: s.free, Reserved: s.reserved + l.forWrites.Load()}
	if s.active { // each further snapshot takes space
		u.Low = u.Free-u.Reserved < 2*margin+s.size/10
	} else if u.Free < max(u.Reserved, s.holes) { // a sparse disk could take what was discarded, so its holes count too
		u.Reserved, u.Low = max(u.Reserved, s.holes), true
	}
	return u, nil
}

// refresh measures without holding admissions up.
func (l *Ledger) refresh() (survey, error) {
	l.mu.Lock()
	l.revision++
	revision, requests := l.revision, l.with(Request{})
	l.mu.Unlock()

	s, err := l.survey(requests, allocationOf)
	s.holes = l.forHoles(func(c claim.Claim) bool { return sameFileSystem(c.Path, l.cfg.Folder) })
	l.coversHoles.Store(err == nil && s.free >= s.holes)

	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && revision == l.revision {
		l.forVMs.Store(s.reserved - s.discarded)
	}
	return s, err
}

const (
	interval = 10 * time.Second
	// idleFactor is how many times longer than a measurement the pause after it is. Fragmented files take seconds.
	idleFactor = 50
)

// Watch measures and reports until ctx ends.
func (l *Ledger) Watch(ctx context.Context, report func(*Usage, error)) {
	var snapshots int64
	var recount time.Time
	for {
		began := time.Now()
		u, err := l.Measure()
		pause := max(interval, idleFactor*time.Since(began))
		if u != nil {
			if !began.Before(recount) {
				snapshots = l.snapshotBytes()
				recount = began.Add(idleFactor * time.Since(began))
			}
			u.Snapshots = snapshots
		}
		report(u, err)
		select {
		case <-l.changed:
			recount = time.Time{}
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}
