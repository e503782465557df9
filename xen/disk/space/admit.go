package space

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/base/units"
)

// margin is how much room an admission leaves, for spill files, the metadata of copies, and writes that are not yet on the disk.
const margin = 256 << 20

// ErrNoRoom is wrapped by every refusal.
var ErrNoRoom = errors.New("not enough space")

// Request is what an operation is about to do in the folder with the copies.
type Request struct {
	// Image names a VM whose copy on this host is reflinked where that is possible, and otherwise copied.
	Image string
	// Clone has the sizes of a new VM's files, by path. The image, if any, goes into them.
	Clone map[string]int64
	// Write is how many other bytes are written.
	Write int64
	// Overwrite names a VM whose copy on this host gets up to Data bytes. They take space where its files are sparse or shared.
	Overwrite string
	Data      int64
}

// reserves reports whether the host has a snapshot or a clone afterwards.
func (r Request) reserves() bool { return r.Image != "" || len(r.Clone) > 0 }

// Cost is what a request takes, in bytes.
type Cost struct {
	Shared  int64 // at most; it takes space when the guest overwrites it
	Written int64 // at most
}

// Grant is a request that was admitted. It counts against all others until Release, and belongs to one goroutine.
type Grant struct {
	ledger    *Ledger
	request   Request
	unwritten int64
}

// Check is the dry run of Admit.
func (l *Ledger) Check(r Request) (Cost, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, err := l.decide(r)
	return s.cost, err
}

// Admit grants a request if the free space covers the reservation after it. An empty one is never refused for lack of space.
func (l *Ledger) Admit(r Request) (*Grant, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, err := l.decide(r)
	if err != nil {
		return nil, err
	}
	g := &Grant{ledger: l, request: r, unwritten: s.cost.Written}
	l.grants = append(l.grants, g)
	l.revision++
	l.forVMs.Store(s.reserved - s.discarded)
	l.forWrites.Add(g.unwritten)
	return g, nil
}

func (l *Ledger) decide(r Request) (survey, error) {
	filled, err := l.costOfOverwrite(r)
	if err != nil {
		return survey{}, err
	}
	r.Write += filled
	if !r.reserves() && r.Write == 0 {
		return survey{reserved: l.forVMs.Load()}, nil
	}
	granted := l.forWrites.Load() // before the free space is read, so that no write is missing from both
	if r.reserves() {
		s, err := l.survey(l.with(r), worstAllocationOf)
		if ample := s.reserved+granted+margin <= s.free*3/4; err == nil && ample && s.cost.Written == 0 {
			return s, nil
		}
	}
	s, err := l.survey(l.with(r), allocationOf)
	if needed := s.reserved + granted + s.cost.Written + margin; err == nil && needed > s.free {
		err = fmt.Errorf("%w: %s has %s free and would need %s, of which %s is reserved for the VMs to overwrite their disks. "+
			"Delete snapshots, add space, or lower the host's snapshot-reserve",
			ErrNoRoom, l.cfg.Folder, units.Size(s.free), units.Size(needed), units.Size(s.reserved))
	}
	return s, err
}

// CheckCovered measures anew, as after sparse disks were created, and fails if the free space does not cover the reservation.
func (l *Ledger) CheckCovered() error {
	u, err := l.Measure()
	if u != nil && u.Free < u.Reserved {
		return l.exhausted()
	}
	return err
}

func (l *Ledger) exhausted() error {
	return fmt.Errorf("%w: what is left in %s is needed by the VMs. Delete snapshots, or add space", ErrNoRoom, l.cfg.Folder)
}

// Use must precede each write. It fails if that would take reserved space, as when another program has filled the file system.
func (g *Grant) Use(bytes int64) error {
	l, granted := g.ledger, min(bytes, g.unwritten)
	g.unwritten -= granted
	l.forWrites.Add(-granted)
	if room, err := l.Room(l.cfg.Folder); err != nil || room >= bytes+margin/2 {
		return err
	}
	s, err := l.refresh() // guests may have used a part of their reservation
	if err != nil || s.free-s.reserved-l.forWrites.Load() >= bytes+margin/2 {
		return err
	}
	return l.exhausted()
}

// Release ends a grant. What it has made is measured from now on.
func (g *Grant) Release() {
	l := g.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants = slices.DeleteFunc(l.grants, func(other *Grant) bool { return other == g })
	l.forWrites.Add(-g.unwritten)
	g.unwritten = 0
	l.Changed()
}
