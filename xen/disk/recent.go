package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// When the daemon crashes, the kernel keeps the data that it has written, but the newest checksums were in the daemon's memory. So each
// change to them also goes into a ring in shared memory, which costs no system call. The next user of the copy replays that:
//
//	ring: "unknown" ─► data ─► table of checksums ─► ring: the new checksums
//
// The kernel also keeps what was written to the table's files, so an entry is needed only until then, and not until it is durable. The
// ring has all changes in their order, so replaying one that the files have already does no harm.

const (
	// recentFormat changes with the layout of the file, so that other releases ignore it.
	recentFormat = "holdfast recent checksums 3"
	// releasedRecentFormat is the same layout as efa71654 writes it: always large, and without a sums.BlankMap in mind.
	releasedRecentFormat = "holdfast recent checksums 2"

	recentEntryBytes = int(unsafe.Sizeof(recentEntry{}))
)

// recentLayout returns how many words the bitmap in the file has, and where that and the ring begin.
func recentLayout(head *intentlog.Head) (words, blindAt, ringAt int) {
	const wordSize = 8
	words, blindAt = (int(head.Extents)+63)/64, int(unsafe.Sizeof(recentHeader{}))
	return words, blindAt, blindAt + words*wordSize
}

type recentHeader struct {
	key   atomic.Uint64 // see recentKey; 0: the file is void
	added atomic.Uint64 // how many entries there have been
}

// recentEntry says that some blocks have the same checksum and digest.
type recentEntry struct {
	blocks      span
	sum, digest sums.Sum
}

// noBlocks is in the entry that ends a period of the table of changes. That has the period in place of a checksum.
var noBlocks = span{0, -1}

// ringFile is a mapped file with a ring.
type ringFile struct {
	memory []byte // nil: none is mapped

	// These are the parts of memory.
	header *recentHeader
	blind  model.Bitmap // as Copy.blind
	ring   []recentEntry
}

// recentSums is the ring of an open copy. The zero value records nothing.
type recentSums struct {
	path       string
	writeTable func() error // hands all changes to the kernel
	head       *intentlog.Head
	key        func(entries int) uint64
	large      int          // entries
	budget     int64        // bytes, for all rings of the host
	makingRoom iolock.Mutex // before mu

	mu sync.Mutex // never held across I/O on a device
	ringFile
	writing    []span // the blocks whose data is being changed
	written    uint64 // so many entries are in the table's files
	sinceCheck int    // how many entries were added since shrinkIfQuiet
}

// recentKey ties the file to one opening of a copy in one boot. After any other opening, the copy may have writes that the ring lacks.
func (p Place) recentKey(format string, entries int, head *intentlog.Head, opening uint64) uint64 {
	if format != releasedRecentFormat || entries != largeRecentEntries(head) {
		format = fmt.Sprint(format, " ", entries)
	}
	return xxhash.Sum64String(fmt.Sprintln(format, p.Boot, head.Size, opening)) | 1
}

// mapRing maps a file. It allocates all of it first, because a store to a full file system would end the process.
func mapRing(path string, flags int, head *intentlog.Head, entries int) (r ringFile, err error) {
	words, blindAt, ringAt := recentLayout(head)
	size := ringAt + entries*recentEntryBytes
	file, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW|flags, 0o600)
	if err != nil {
		return r, err
	}
	defer file.Close() // the mapping stays
	if err := unix.Fallocate(int(file.Fd()), 0, 0, int64(size)); err != nil {
		return r, err
	}
	if r.memory, err = unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return r, err
	}
	r.header = (*recentHeader)(unsafe.Pointer(&r.memory[0]))
	r.blind = unsafe.Slice((*uint64)(unsafe.Pointer(&r.memory[blindAt])), words)
	r.ring = unsafe.Slice((*recentEntry)(unsafe.Pointer(&r.memory[ringAt])), entries)
	return r, nil
}

// unmap leaves the file as it is.
func (r *ringFile) unmap() {
	_ = unix.Munmap(r.memory) // it fails only for memory that is not mapped
	r.memory = nil
}

// removeRecent deletes the ring, if there is one. One that stays only takes memory, because its key fits no later opening.
func removeRecent(path string) {
	if path != "" {
		_, _ = os.Remove(path), os.Remove(nextRecent(path))
	}
}

// RemoveRecent deletes the ring of a copy whose files are removed without Erase or Release.
func (p Place) RemoveRecent() { removeRecent(p.Recent) }

// beginRecent replaces the ring by an empty one. The copy also works without, but then a crash voids as much as a power cut.
func (c *Copy) beginRecent(p Place, opening uint64) {
	r := &c.sums.recent
	r.path, r.writeTable = p.Recent, c.sums.writeOut
	r.large, r.budget = largeRecentEntries(&c.head), c.sums.Budget() // a ring is worth as much as the pages whose writes it defers
	r.head, r.key = &c.head, func(entries int) uint64 { return p.recentKey(recentFormat, entries, &c.head, opening) }
	removeRecent(r.path)
	if file, err := mapRing(r.path, os.O_CREATE|os.O_EXCL, &c.head, min(r.large, smallRecent)); err == nil {
		copy(file.blind, c.blind)
		file.header.key.Store(r.key(len(file.ring)))
		r.ringFile = file
	}
}

// ReplayChecksums leaves a copy whose daemon has crashed as Close would have, but for the checksums of the writes that were in progress. It
// must precede every other use of the checksums. It does nothing to a copy that is open.
//
// There is one attempt, because the kernel reports lost writes only once. If it fails, the crash counts as a power cut.
func (p Place) ReplayChecksums() {
	done, err := p.stay()
	if err != nil {
		return
	}
	defer done()
	info, err := os.Lstat(p.Recent)
	if err != nil || p.mounted() != nil {
		return
	}
	file, err := p.devices().Open(filepath.Join(p.Folder, intentLogFile), 0) // which locks the copy
	if err != nil {
		return
	}
	defer file.Close() // a record is durable when Rest returns
	defer removeRecent(p.Recent)
	log, err := intentlog.Open(file)
	if err != nil {
		return
	}
	defer log.Detach()
	head, state := log.Head(), log.State()
	_, _, ringAt := recentLayout(&head)
	entries := (int(info.Size()) - ringAt) / recentEntryBytes
	if entries < leastRecent {
		return
	}
	r, err := mapRing(p.Recent, 0, &head, entries)
	if err != nil {
		return
	}
	defer r.unmap()
	voided := unreliableExtents(&state)
	lostRecords := p.promised(head.Made).Count > state.DurabilityCount // another one could hide that from the next opening
	key := r.header.key.Load()
	fits := key == p.recentKey(recentFormat, entries, &head, state.Opening) || key == p.recentKey(releasedRecentFormat, entries, &head, state.Opening)
	if !fits || voided.Len() == 0 || lostRecords {
		return
	}
	if r.storeEntries(p.sizedAs(&head), &head, state.Opening, voided) == nil {
		_ = log.Rest(r.blind) // or the checksums stay void
	}
}

// storeEntries makes the data of a closed copy durable, and then the checksums in its ring. The scrub is to fill the gaps in voided.
func (r *ringFile) storeEntries(p Place, head *intentlog.Head, opening uint64, voided model.Bitmap) (err error) {
	disks, err := p.openDisks()
	if err != nil {
		return err
	}
	c := newCopy(p, *head)
	c.data = join(p.Parts, disks)
	defer func() { err = errors.Join(err, c.Abandon()) }()
	for _, d := range disks {
		if err := d.Sync(); err != nil {
			return err
		}
	}
	if c.sums, err = p.openChecksums(head, opening); err != nil {
		return err
	}
	added, size := r.header.added.Load(), uint64(len(r.ring))
	oldest := added - min(added, size-1)
	r.storeChanges(c.sums.changes, oldest, added)
	for i := oldest; i < added; i++ {
		e := r.ring[i%size]
		n := int(e.blocks.last - e.blocks.first + 1)
		if err := c.sums.writeBoth(e.blocks.first, slices.Repeat([]sums.Sum{e.sum}, n), slices.Repeat([]sums.Sum{e.digest}, n)); err != nil {
			return err
		}
	}
	if err := c.holes.load(p, head, false); err != nil {
		return err
	}
	if err := errors.Join(c.restoreHoleSums(), c.sums.Sync()); err != nil {
		return err
	}
	c.sums.changes.rest()
	c.scrub.load(p, head, voided, false)
	_ = c.SaveScrub() // or its next round fills them
	return nil
}

// storeChanges notes the changes of data among some entries. Each has begun with an entry without a checksum, which a scrub's do have.
func (r *ringFile) storeChanges(table *changeTable, oldest, end uint64) {
	period := table.period.Load()
	for i := end; i > oldest; i-- {
		switch e := r.ring[(i-1)%uint64(len(r.ring))]; {
		case e.blocks == noBlocks:
			period = uint32(e.sum)
		case e.sum == 0 && e.digest == 0:
			table.noteIn(period, e.blocks)
		}
	}
}

// update calls change with the mutex held, if there is a ring.
func (r *recentSums) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.memory != nil {
		change()
	}
}

// put appends an entry. One slot is always unused, so that a crash leaves no half entry among those that count. The caller holds mu.
func (r *recentSums) put(e recentEntry) {
	next, size := r.header.added.Load(), uint64(len(r.ring))
	if next+1 >= r.written+size { // it takes half a ring of writes in progress
		r.header.key.Store(0)
	}
	r.ring[next%size] = e
	r.header.added.Store(next + 1)
	r.sinceCheck++
}

// hasRoom reports whether so many entries can be added without a system call. Half of the ring is left for the writes in progress.
func (r *recentSums) hasRoom(entries int) bool {
	room := true
	r.update(func() { room = r.header.added.Load()+uint64(entries) <= r.written+uint64(len(r.ring))/2 })
	return room
}

// makeRoom grows or empties a ring that is half full.
func (r *recentSums) makeRoom() {
	if r.hasRoom(1) {
		return
	}
	r.makingRoom.Lock()
	defer r.makingRoom.Unlock()
	if !r.hasRoom(1) && !r.grow() {
		r.empty()
	}
}

// empty writes the table to its files, without a sync, so that the entries are no longer needed. The caller holds makingRoom.
func (r *recentSums) empty() {
	var covered uint64
	r.update(func() {
		covered = r.header.added.Load()
		for _, blocks := range r.writing { // the table still has their old checksums
			r.put(recentEntry{blocks: blocks})
		}
	})
	if r.writeTable() != nil { // the next sync of the table tries again, and reports it
		r.void()
	}
	r.update(func() { r.written = covered })
}

// beginChange precedes a change to the data of some blocks. That is in progress until a record of the same blocks.
func (r *recentSums) beginChange(blocks span) {
	r.makeRoom()
	r.update(func() {
		r.writing = append(r.writing, blocks)
		r.put(recentEntry{blocks: blocks})
	})
}

// endPeriod keeps the changes that have ended so far from counting for a later period after a crash.
func (r *recentSums) endPeriod(period uint32) {
	r.makeRoom()
	r.update(func() {
		r.put(recentEntry{blocks: noBlocks, sum: sums.Sum(period)})
		for _, blocks := range r.writing {
			r.put(recentEntry{blocks: blocks})
		}
	})
}

// record follows a change to the table.
func (r *recentSums) record(first int64, known, digests []sums.Sum) {
	blocks := span{first, first + int64(len(known)) - 1}
	r.update(func() { r.writing = slices.DeleteFunc(r.writing, func(s span) bool { return s == blocks }) })
	from := 0
	for i := range known {
		if i+1 == len(known) || known[i+1] != known[i] || digests[i+1] != digests[i] {
			r.makeRoom()
			r.update(func() { r.put(recentEntry{span{first + int64(from), first + int64(i)}, known[i], digests[i]}) })
			from = i + 1
		}
	}
}

// noteSeen follows the replacement of the checksums of a blind extent.
func (r *recentSums) noteSeen(x uint32) { r.update(func() { r.blind.Clear(x) }) }

// void keeps the ring from being replayed, and ends its use.
func (r *recentSums) void() {
	r.update(func() { r.header.key.Store(0) })
	r.close()
}

// close leaves the file as it is.
func (r *recentSums) close() { r.update(r.unmap) }
