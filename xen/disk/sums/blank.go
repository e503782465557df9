package sums

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"slices"

	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/device"
)

// Blank is the sum of a block of zeros.
var Blank = Of(make([]byte, Block))

const (
	sector = 512 // what a device writes atomically
	// groupSums are those in one sector of a table, so a power cut never tears a group.
	groupSums = sector / bytes
	// GroupBytes is how much of a disk one bit of a BlankMap stands for.
	GroupBytes = groupSums * Block

	// mapPages is how many pages a sector of a BlankMap describes: it has a byte for each, and a CRC.
	mapPages = sector - crc32.Size
	mapMagic = "holdfast blank 1\n"
)

// groupSet has a bit for each group of a page.
type groupSet = uint8

var (
	unknownGroup [groupSums]Sum
	blankGroup   = [groupSums]Sum(slices.Repeat([]Sum{Blank}, groupSums))
)

func isUnknown(part []Sum) bool { return equalsGroup(part, &unknownGroup) }
func isBlank(part []Sum) bool   { return equalsGroup(part, &blankGroup) }

func equalsGroup(part []Sum, group *[groupSums]Sum) bool {
	if len(part) == groupSums { // arrays are compared several times faster
		return *(*[groupSums]Sum)(part) == *group
	}
	return slices.Equal(part, group[:len(part)])
}

// groupsOf splits the sums that begin at an index of a page into their groups.
func groupsOf(begin int, sums []Sum) iter.Seq2[groupSet, []Sum] {
	return func(yield func(groupSet, []Sum) bool) {
		for at := 0; at < len(sums); {
			n := min(groupSums-(begin+at)%groupSums, len(sums)-at)
			if !yield(1<<((begin+at)/groupSums), sums[at:][:n]) {
				return
			}
			at += n
		}
	}
}

// ErrStaleMap is returned for a BlankMap that is not known to describe its table.
var ErrStaleMap = errors.New("the map of blank blocks is out of date")

// ErrUnreadableMap is returned if it cannot be told for which openings a BlankMap counts. Only a reader can do without it then.
var ErrUnreadableMap = errors.New("read the map of blank blocks")

// BlankMap lets a table have the sum Blank for the holes of a disk without storing it for each block. It has a bit for each group:
//
//	bit   the group in the table   its sums
//	0     anything                 as in the table
//	1     zeros                    Blank
//	1     anything else            as in the table; the bit is cleared once they are durable
//
// So a crash leaves each group with sums that it has had since the last Sync. A release that ignores the map finds the blocks without
// sums, but would not clear their bits. Therefore a map names the openings of the copy for which it counts.
//
// A nil map has no bits, and takes none. See xen/FORMATS.md.
type BlankMap struct {
	d device.Device

	mu         iolock.Mutex // held while a sector is read or written
	sectors    map[int64]*[sector]byte
	dirty      map[int64]bool     // by sector
	superseded map[int64]groupSet // by page: bits of groups that the table has, perhaps not durably
	unsynced   bool
	unread     error   // why a sector could not be read
	lost       []int64 // the sectors that were unreadable or damaged

	syncing iolock.Mutex // as in Sums; before mu
	failed  bool
}

// BlankMapBytes returns how much room the map for a disk takes.
func BlankMapBytes(size int64) int64 {
	return (1 + (pagesIn(Bytes(size))+mapPages-1)/mapPages) * sector
}

// NewBlankMap returns the map on a device that has only zeros. It counts for no opening until Renew.
func NewBlankMap(d device.Device) *BlankMap {
	return &BlankMap{d: d, sectors: map[int64]*[sector]byte{}, dirty: map[int64]bool{}, superseded: map[int64]groupSet{}}
}

// OpenBlankMap returns the map on a device, or ErrStaleMap unless it counts for an opening.
func OpenBlankMap(d device.Device, opening uint64) (*BlankMap, error) {
	if opening == 0 || d.Size() < sector {
		return nil, ErrStaleMap
	}
	device.Evict(d, 0, d.Size()) // the kernel would go on showing what it could not write
	var head [sector]byte
	if _, err := d.ReadAt(head[:], 0); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreadableMap, err)
	}
	last, next := binary.LittleEndian.Uint64(head[len(mapMagic):]), binary.LittleEndian.Uint64(head[len(mapMagic)+8:])
	if head != mapHeader(last, next) && !device.IsBlank(head[:]) {
		return nil, errors.Join(ErrStaleMap, ErrUnreadableMap)
	}
	if head != mapHeader(last, next) || opening != last && opening != next {
		return nil, ErrStaleMap
	}
	m := NewBlankMap(d)
	m.unsynced = true // its last user may have crashed
	return m, nil
}

func mapHeader(last, next uint64) (head [sector]byte) {
	copy(head[:], binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64([]byte(mapMagic), last), next))
	return sealed(0, head)
}

// sealed returns a sector with its CRC. That begins with the sector's number, so that a misplaced one is noticed.
func sealed(number int64, b [sector]byte) [sector]byte {
	binary.LittleEndian.PutUint32(b[mapPages:], crc32.Update(uint32(number), table, b[:mapPages]))
	return b
}

// Renew makes the map count, durably, for the copy's last opening and for the one that is about to be recorded.
func (m *BlankMap) Renew(last, next uint64) error {
	if m == nil {
		return nil
	}
	head := mapHeader(last, next)
	if _, err := m.d.WriteAt(head[:], 0); err != nil {
		return fmt.Errorf("write the map of blank blocks: %w", err)
	}
	return m.d.Sync()
}

// Load reads all of the map now. After an error it is better replaced, because its bad sector may take no write either.
func (m *BlankMap) Load() error {
	for page := int64(0); m.covers(page); page += mapPages {
		m.groups(page)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.unread
}

// LacksBit reports whether the sector with the bit of a block is unreadable or damaged.
func (m *BlankMap) LacksBit(block int64) bool {
	page := block / pageSums
	if !m.covers(page) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.entry(page)
	return slices.Contains(m.lost, sectorOf(page))
}

func sectorOf(page int64) int64 { return 1 + page/mapPages }

// Covers reports whether the map has room for all bits of a disk.
func (m *BlankMap) Covers(size int64) bool { return m.covers(pagesIn(Bytes(size)) - 1) }

// covers reports whether the map has room for the bits of a page. It may be from before the disk has grown.
func (m *BlankMap) covers(page int64) bool {
	return m != nil && (sectorOf(page)+1)*sector <= m.d.Size()
}

// entry returns the bits of a page that the map covers. A sector that is damaged or unreadable has none: that only leaves holes without
// sums, and must not keep anybody from the data. The caller holds mu.
func (m *BlankMap) entry(page int64) *groupSet {
	number := sectorOf(page)
	b := m.sectors[number]
	if b == nil {
		b = new([sector]byte)
		_, err := m.d.ReadAt(b[:], number*sector)
		m.unread = cmp.Or(m.unread, err)
		if err != nil || !device.IsBlank(b[:]) && *b != sealed(number, *b) {
			clear(b[:])
			m.lost = append(m.lost, number)
			m.dirty[number] = true // or a later read might return bits that should have been cleared since
		}
		m.sectors[number] = b
	}
	return &b[page%mapPages]
}

// groups returns the bits of a page.
func (m *BlankMap) groups(page int64) groupSet {
	if !m.covers(page) {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return *m.entry(page)
}

// change sets and clears some bits of a page, in memory.
func (m *BlankMap) change(page int64, set, cleared groupSet) {
	if !m.covers(page) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	bits := m.entry(page)
	if next := *bits&^cleared | set; next != *bits {
		*bits, m.dirty[sectorOf(page)] = next, true
	}
}

// expand completes a page that was read from the table.
func (m *BlankMap) expand(page int64, sums []Sum) {
	bits := m.groups(page)
	for group, part := range groupsOf(0, sums) {
		if bits&group != 0 && isUnknown(part) {
			copy(part, blankGroup[:])
			bits &^= group
		}
	}
	m.supersede(page, bits)
}

// beforeWrite precedes the write of a page to the table, and returns the groups for supersede. The bit of a group without sums is cleared
// first: if the table has had other sums there, zeros would bring the bit back into force. overHole says that it has had none.
func (m *BlankMap) beforeWrite(page int64, sums []Sum, overHole bool) (groupSet, error) {
	bits := m.groups(page)
	var unknown groupSet
	for group, part := range groupsOf(0, sums) {
		if bits&group != 0 && isUnknown(part) {
			unknown |= group
		}
	}
	m.change(page, 0, unknown)
	if unknown == 0 || overHole {
		return bits &^ unknown, nil
	}
	return bits &^ unknown, m.sync()
}

// supersede notes that the table has the sums of some groups whose bits are set.
func (m *BlankMap) supersede(page int64, groups groupSet) {
	if groups != 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.superseded[page] |= groups
	}
}

// restore takes back supersede, for a page that is becoming a hole.
func (m *BlankMap) restore(page int64) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.superseded, page)
	}
}

// syncAfter calls syncTable, and then makes the map durable without the bits that were superseded before. Only Compact sets those
// of a page that is no hole, and never during a Sync, so nothing can have changed them meanwhile.
func (m *BlankMap) syncAfter(syncTable func() error) error {
	if m == nil {
		return syncTable()
	}
	m.mu.Lock()
	superseded := m.superseded
	m.superseded = map[int64]groupSet{}
	m.mu.Unlock()
	if err := syncTable(); err != nil {
		return err
	}
	for page, groups := range superseded {
		m.change(page, 0, groups)
	}
	return m.sync()
}

// writeOut writes the sectors that have changed, without a sync.
func (m *BlankMap) writeOut() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, number := range slices.Sorted(maps.Keys(m.dirty)) {
		b := sealed(number, *m.sectors[number])
		if _, err := m.d.WriteAt(b[:], number*sector); err != nil {
			return fmt.Errorf("write the map of blank blocks: %w", err)
		}
		m.unsynced = true
		delete(m.dirty, number)
	}
	return nil
}

// sync makes all changes durable. Once the device has failed that, it always fails.
func (m *BlankMap) sync() error {
	m.syncing.Lock()
	defer m.syncing.Unlock()
	if m.failed {
		return errFailed
	}
	if err := m.writeOut(); err != nil {
		return err
	}
	m.mu.Lock()
	unsynced := m.unsynced
	m.unsynced = false
	m.mu.Unlock()
	if !unsynced {
		return nil
	}
	err := m.d.Sync()
	m.failed = err != nil
	return err
}

// Close closes the device. What was not synced is lost.
func (m *BlankMap) Close() error {
	if m == nil {
		return nil
	}
	return m.d.Close()
}
