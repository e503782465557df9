package disk

import (
	"os"
	"path/filepath"
	"sync"

	"holdfast/xen/disk/intentlog"
)

// A copy writes its tables whenever its ring is half full, so a busy one needs a large ring. But 200 of those would fill /run. So a ring
// begins small, and grows when it first needs room. The rings of a host have a budget, and when that is scarce, quiet ones shrink again.

const (
	// A large ring has an entry for each sector of a small disk, within these bounds.
	leastRecent, mostRecent = 1 << 10, 1 << 17
	smallRecent             = 1 << 13
	// quietRecent is how many entries a quiet copy adds between two calls of SecureChecksums, at most.
	quietRecent = smallRecent / 4
)

// growingRecent keeps rings that grow at the same time from all taking the same room.
var growingRecent sync.Mutex

func largeRecentEntries(head *intentlog.Head) int {
	return int(min(max(head.Size/Sector, leastRecent), mostRecent))
}

// hostBytes returns the size of all rings of the host, which are the files beside this one with the same extension.
func (r *recentSums) hostBytes() (used int64) {
	files, _ := os.ReadDir(filepath.Dir(r.path)) // without the folder there is no ring
	for _, file := range files {
		if filepath.Ext(file.Name()) != filepath.Ext(r.path) {
			continue
		}
		if info, err := file.Info(); err == nil {
			used += info.Size()
		}
	}
	return used
}

// grow makes a small ring large if the budget allows, and reports whether it did. The caller holds makingRoom.
func (r *recentSums) grow() bool {
	small := false
	r.update(func() { small = len(r.ring) < r.large })
	if !small {
		return false
	}
	growingRecent.Lock()
	defer growingRecent.Unlock()
	return r.hostBytes() < r.budget && r.resize(r.large)
}

// shrinkIfQuiet makes a large ring small if it has hardly been used since the last call, and half of the budget is taken.
func (r *recentSums) shrinkIfQuiet() {
	wasted := false
	r.update(func() {
		wasted = len(r.ring) > smallRecent && r.sinceCheck <= quietRecent
		r.sinceCheck = 0
	})
	if !wasted || r.hostBytes() < r.budget/2 {
		return
	}
	r.makingRoom.Lock()
	defer r.makingRoom.Unlock()
	r.empty()
	r.resize(smallRecent)
}

// resize moves the entries that the table's files may lack into a new file, which replaces the ring in one step. If it reports false,
// the ring stays as it was. The caller holds makingRoom.
func (r *recentSums) resize(entries int) (done bool) {
	temporary := nextRecent(r.path)
	defer os.Remove(temporary) // unless it has become the ring
	other, err := mapRing(temporary, os.O_CREATE|os.O_EXCL, r.head, entries)
	if err != nil {
		return false
	}
	r.update(func() {
		added := r.header.added.Load()
		if r.header.key.Load() == 0 || added-r.written > uint64(entries)*3/4 {
			return
		}
		for i := r.written; i < added; i++ {
			other.ring[i-r.written] = r.ring[i%uint64(len(r.ring))]
		}
		other.header.added.Store(added - r.written)
		copy(other.blind, r.blind)
		other.header.key.Store(r.key(entries))
		if done = os.Rename(temporary, r.path) == nil; done {
			r.ringFile, other, r.written = other, r.ringFile, 0
		}
	})
	other.unmap()
	return done
}

// nextRecent returns the name under which a ring of another size is prepared.
func nextRecent(path string) string { return path + ".new" }
