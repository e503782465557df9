package snapstore

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/xen/base/iolock"
)

const healthFile = "health.json"

// Health is what this host knows about the blocks of one of its snapshots. Pieces are numbered through all disks. See xen/FORMATS.md.
type Health struct {
	// Damaged are the pieces with a block that is unreadable or does not match its checksum, in ascending order.
	Damaged []int `json:"damaged,omitempty"`
	// Differing are those with a block that differs on another host, while neither host has a checksum for it.
	Differing []int `json:"differing,omitempty"`
	// Summed says that all other pieces have all their checksums, or are holes.
	Summed bool `json:"summed,omitempty"`
	// ScrubBegan is when the present round of the scrub began, and Scrubbed is how many pieces that has read.
	ScrubBegan time.Time `json:"scrubBegan,omitzero"`
	Scrubbed   int       `json:"scrubbed,omitempty"`
	// Verified is when the last complete Checker.Verify of this daemon began.
	Verified time.Time `json:"-"`
}

// Intact reports whether no block is known to be bad or in doubt.
func (h Health) Intact() bool { return len(h.Damaged) == 0 && len(h.Differing) == 0 }

// record has the Health of a snapshot for all who have that open. A change counts even if a failing disk cannot store it.
type record struct {
	store   *Store
	path    string
	current atomic.Pointer[Health] // a value is never changed once it is published
	flushed atomic.Bool            // by this daemon: see Snapshot.flushOnce

	checking iolock.Mutex // held while a piece is checked and repaired

	mu     iolock.Mutex // held during a change or a save
	stored string       // what the file has
}

// Health returns that of a snapshot. Nothing is known about one that this host lacks.
func (s *Store) Health(id string) Health {
	if r, found := s.records.Load(id); found {
		return r.(*record).health()
	}
	m, err := s.find(id)
	if err != nil {
		return Health{}
	}
	return s.recordOf(&m).health()
}

// HealthChanged has a value after a snapshot has got its first damaged or differing piece, or has lost its last. It is for one receiver.
func (s *Store) HealthChanged() <-chan struct{} { return s.healthChanged }

// recordOf ignores a file that it cannot use, because the scrub finds all of that again.
func (s *Store) recordOf(m *Manifest) *record {
	if r, found := s.records.Load(m.ID); found {
		return r.(*record)
	}
	r := &record{store: s, path: filepath.Join(s.Path(m), healthFile)}
	var h Health
	text, err := os.ReadFile(r.path)
	if err != nil || json.Unmarshal(text, &h) != nil || !h.fits(m.pieces()) {
		h = Health{}
	}
	r.stored = string(text)
	r.current.Store(&h)
	first, _ := s.records.LoadOrStore(m.ID, r)
	return first.(*record)
}

func (h Health) fits(pieces int) bool {
	outside := func(piece int) bool { return piece < 0 || piece >= pieces }
	sorted := slices.IsSorted(h.Damaged) && slices.IsSorted(h.Differing)
	return sorted && !outside(h.Scrubbed) && !slices.ContainsFunc(slices.Concat(h.Damaged, h.Differing), outside)
}

func (r *record) health() Health { return *r.current.Load() }

func (r *record) change(do func(*Health)) {
	r.mu.Lock()
	before, after := r.health(), r.health()
	do(&after)
	r.current.Store(&after)
	r.mu.Unlock()

	sameDamaged := (len(before.Damaged) == 0) == (len(after.Damaged) == 0)
	sameDiffering := (len(before.Differing) == 0) == (len(after.Differing) == 0)
	if sameDamaged && sameDiffering {
		return
	}
	select {
	case r.store.healthChanged <- struct{}{}:
	default:
	}
	r.save()
}

// save stores the changes. After a failure the next call tries again.
func (r *record) save() {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, err := json.Marshal(r.health())
	if err == nil && string(text) != r.stored && r.store.files.WriteFile(r.path, text) == nil {
		r.stored = string(text)
	}
}

// withPiece returns a sorted list that has or lacks a piece. It leaves the given one as it is.
func withPiece(pieces []int, piece int, wanted bool) []int {
	switch i, found := slices.BinarySearch(pieces, piece); {
	case found == wanted:
		return pieces
	case wanted:
		return slices.Concat(pieces[:i], []int{piece}, pieces[i:])
	default:
		return slices.Concat(pieces[:i], pieces[i+1:])
	}
}
