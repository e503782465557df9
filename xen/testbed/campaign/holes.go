package campaign

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/disk/sums"
)

// In a pool with the trait :holes, a volume has the usual slots, and then empty ones. Only a disk of that size has whole pages of
// checksums that describe nothing but holes, which a copy then keeps in its sums.BlankMap.

const (
	// sparseSlots is the size of such a disk: three pages of checksums.
	sparseSlots = 12 << 20 / slotSize
	// sparseExtentBytes is the smallest extent with which a copy gets the map.
	sparseExtentBytes = sums.GroupBytes
	blankMapFile      = "sums.blank"
	mapSectorSize     = 512
)

// hasHoles reports whether the plan of a seed has sparse disks.
func hasHoles(seed uint64) bool { return seed > fixedSeeds && seed%7 == 0 }

// pickSlot returns the slot of a guest's next write, among so many. Few go to the empty part of a sparse disk, so that some of its holes
// outlast the plan's first faults.
func (w *world) pickSlot(random *rand.Rand, slots int) int {
	if w.sparse && random.IntN(8) > 0 {
		slots = min(slots, diskSlots)
	}
	return w.firstHotSlot + random.IntN(slots-w.firstHotSlot)
}

// addEmptySlots enlarges a new volume, if the pool has sparse disks.
func (w *world) addEmptySlots(path string) error {
	if !w.sparse {
		return nil
	}
	return os.Truncate(path, sparseSlots*slotSize)
}

// readInPieces reads data that may be more than one request can take.
func readInPieces(c diskClient, at int64, data []byte) error {
	for piece := range slices.Chunk(data, nbd.Largest) {
		if err := c.Read(at, piece); err != nil {
			return err
		}
		at += int64(len(piece))
	}
	return nil
}

// checkEmpty demands that a block without a write has only zeros.
func (g *guest) checkEmpty(d *guestDisk, slot int, data []byte) {
	if g.m.w.sparse && slot >= diskSlots && !device.IsBlank(data[:blockSize]) {
		g.m.w.violate(RuleStale, "%s reads data that nobody has written in slot %d of %s", g, slot, d.name)
	}
}

// rotBlankMap makes the header of a copy's map go bad, or its bits. That must cost no more than the checksums of holes.
func (m *machine) rotBlankMap(vm string, header, unreadable bool) error {
	m.w.quiesce()
	path, at := filepath.Join(m.storage.Copies(), vm, blankMapFile), int64(mapSectorSize)
	if !exists(path) {
		return errors.New("the host has no such file")
	}
	if header {
		at = 0
	}
	return m.storage.Rot(path, at, unreadable)
}

// hasBlankBits reports whether a copy on a machine has the checksums of some holes in its map.
func (m *machine) hasBlankBits() bool {
	paths, _ := filepath.Glob(filepath.Join(m.storage.Copies(), "*", blankMapFile)) // the pattern is valid
	return slices.ContainsFunc(paths, func(path string) bool {
		data, _ := os.ReadFile(path) // a file that has just gone has none
		const crcSize = 4
		return len(data) >= 2*mapSectorSize && len(bytes.Trim(data[mapSectorSize:2*mapSectorSize-crcSize], "\x00")) > 0
	})
}
