package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// holes are the blocks of a copy that are known to be wrong, or that the device cannot read. Each one counts as unreadable until somebody writes there, also
// after a loss of power. They do not keep the VM from a second copy, which gets them as holes:
//
//	a read finds the block wrong ─► hole ─► its extent is copied ─► a hole there too, unless the other copy has what belongs there
//
// They are in a file beside the copy, because the sums of extents in the write intent do not survive a loss of power.
type holes struct {
	files *claim.Access
	path  string
	made  model.Gen
	some  atomic.Bool // there are any

	sorted atomic.Pointer[[]int64] // their blocks, for those who must not wait for mu: it is held while the file is written

	mu sync.Mutex
	of map[int64]hole // by block
}

// hole is one of them.
type hole struct {
	// Sum is that of what belongs there, or untold.
	Sum sums.Sum `json:"sum"`
	// Digest is that of the same data, or 0.
	Digest sums.Sum `json:"digest,omitempty"`
	// Shared says that it was copied as a hole, so no other copy may have what belongs there.
	Shared bool `json:"shared,omitempty"`
	// MayBeNewer says that the copy which first shared it had other data there, which may be a write that Sum does not know of.
	MayBeNewer bool `json:"mayBeNewer,omitempty"`
	// Written are the sectors that were written since: they can be read.
	Written uint8 `json:"written,omitempty"`
	// Unread says that the device could not read it.
	Unread bool `json:"unread,omitempty"`
	// Found is the Fingerprint of what the device has there, or 0. It shows whether somebody has written to the block past the copy.
	Found uint64 `json:"found,omitempty"`
	// UntouchedSince is only sent, and never stored: see KeepUntouched.
	UntouchedSince uint64 `json:"untouchedSince,omitempty"`
}

// newHole returns the hole for a block with a checksum and a digest, either of which may be missing.
func newHole(sum, digest sums.Sum) hole {
	if !belongsTo(digest, sum) {
		digest = 0
	}
	return hole{Sum: max(sum, untold), Digest: digest}
}

// holesFile has them, in JSON.
const holesFile = "holes"

type storedHoles struct {
	Made   model.Gen      `json:"made"`
	Blocks map[int64]hole `json:"blocks"`
}

// mostHoles is how many a copy may have. A disk with more is of no use, and is not copied.
const mostHoles = 1024

var (
	// ErrNowhere is wrapped with ErrWrong for data that no other copy is known to have.
	ErrNowhere = errors.New("no copy has the correct data")
	// errHoles is wrapped when it cannot be recorded which blocks are wrong.
	errHoles = errors.New("not all bad blocks are recorded")
)

// load reads what an earlier life knew of a copy. void: it has other data since.
// A copy takes over the data of the one that it replaces, and therefore its shared holes.
func (h *holes) load(p Place, head *intentlog.Head, void bool) error {
	h.path, h.made, h.files = filepath.Join(p.Folder, holesFile), head.Made, p.devices()
	h.publish(map[int64]hole{})
	text, err := os.ReadFile(h.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if void && h.files.Remove(h.path) == nil {
		return h.files.SyncFolder(p.Folder)
	}
	var stored storedHoles
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil {
		return fmt.Errorf("read the bad block list: %w", err)
	}
	if stored.Made != head.Made {
		maps.DeleteFunc(stored.Blocks, func(block int64, one hole) bool { return void || !one.Shared || block*sums.Block >= head.Size })
	}
	if stored.Blocks != nil {
		maps.DeleteFunc(stored.Blocks, func(block int64, _ hole) bool { return p.removedAt(block * sums.Block) })
		h.publish(stored.Blocks)
	}
	return nil
}

// loadHoles reads the list for an opening. If somebody else may have written to the disks, those blocks stay on it that are as they were.
func (c *Copy) loadHoles(p Place) error {
	err := c.holes.load(p, &c.head, false)
	if p.Beside && (err != nil || c.dropRewrittenHoles() != nil) { // the copy must also open on a full file system
		return c.holes.load(p, &c.head, true)
	}
	return err
}

func (c *Copy) dropRewrittenHoles() error {
	changed := map[int64]hole{}
	for block, one := range c.holes.of {
		data := c.blockBuffer(block)
		switch {
		case one.Found == 0 || one.Unread || !c.readsInto(data, block*sums.Block) || Fingerprint(data) != one.Found:
			changed[block] = hole{}
		case device.IsBlank(data): // zeros may have been written over zeros, so no repair may bring the former data back
			one.Sum, one.Digest = untold, 0
			changed[block] = one
		}
	}
	return c.holes.set(changed)
}

// fingerprint returns hole.Found for a block that the caller has taken.
func (c *Copy) fingerprint(block int64) uint64 {
	if data := c.blockBuffer(block); c.readsInto(data, block*sums.Block) {
		return Fingerprint(data)
	}
	return 0
}

// dropUnshared is for a copy whose checksums are void. The shared holes stay: a resync has delivered nothing for them, so the device has
// zeros or unrelated data there, which nothing else would keep from the guest.
func (h *holes) dropUnshared() error {
	dropped := map[int64]hole{}
	for block, one := range h.of {
		if !one.Shared {
			dropped[block] = hole{}
		}
	}
	return h.set(dropped)
}

// within returns those of some blocks.
func (h *holes) within(s span) map[int64]hole {
	if !h.some.Load() {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	found := map[int64]hole{}
	for block, one := range h.of {
		if s.first <= block && block <= s.last {
			found[block] = one
		}
	}
	return found
}

// set replaces some of them, durably. One without a sum is none any more.
func (h *holes) set(changed map[int64]hole) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := maps.Clone(h.of)
	maps.Copy(next, changed)
	maps.DeleteFunc(next, func(_ int64, one hole) bool { return one.Sum == 0 })
	if maps.Equal(next, h.of) {
		return nil
	}
	if len(next) > mostHoles {
		return fmt.Errorf("%w: there are more than %d blocks", errHoles, mostHoles)
	}
	if err := writeDurably(h.files, h.path, storedHoles{h.made, next}); err != nil {
		return fmt.Errorf("%w: %w", errHoles, err)
	}
	h.publish(next)
	return nil
}

func (h *holes) publish(of map[int64]hole) {
	h.of = of
	h.some.Store(len(of) > 0)
	h.sorted.Store(new(slices.Sorted(maps.Keys(of))))
}

// Wrong returns the blocks of sums.Block bytes that are known to be wrong, in their order. It never waits.
func (c *Copy) Wrong() []int64 {
	if blocks := c.holes.sorted.Load(); blocks != nil {
		return slices.Clone(*blocks)
	}
	return nil
}

// sectors returns which sectors of a block so many bytes from a place on touch.
func sectors(block, at, n int64) uint8 {
	first, end := max(0, at-block*sums.Block)/Sector, min(sums.Block, at+n-block*sums.Block)/Sector
	return uint8(1<<end - 1<<first)
}

// all returns the sectors that a block has: the last one may be shorter.
func (c *Copy) all(block int64) uint8 { return sectors(block, 0, c.head.Size) }

// note makes holes of blocks that were found wrong, and returns those of all of them.
func (c *Copy) note(d damage) (map[int64]hole, error) {
	s := d.span()
	present, noted := c.holes.within(s), map[int64]hole{}
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return nil, err
	}
	for _, wrong := range d {
		one, found := present[wrong.block]
		if !found {
			one = newHole(known[wrong.block-s.first], digests[wrong.block-s.first])
			if !wrong.unread {
				one.Found = c.fingerprint(wrong.block)
			}
		}
		noted[wrong.block] = one
	}
	if err := c.holes.set(noted); err != nil {
		return nil, errors.Join(d, err)
	}
	return noted, nil
}

// find does so for a read. It returns nil if what was wanted of these blocks was written since.
func (c *Copy) find(d damage, at, n int64) error {
	noted, err := c.note(d)
	if err != nil {
		return err
	}
	readable, nowhere := true, true
	for _, wrong := range d {
		if one := noted[wrong.block]; wrong.unread || sectors(wrong.block, at, n)&^one.Written != 0 {
			readable, nowhere = false, nowhere && one.Shared
		}
	}
	switch {
	case readable:
		return nil
	case nowhere:
		return fmt.Errorf("%w: %w", ErrNowhere, d)
	}
	return d
}

// patch notes that something was written to holes, durably. One that was written as a whole is none any more.
func (c *Copy) patch(found map[int64]hole, at, n int64) error {
	for block, one := range found {
		now := sectors(block, at, n)
		one.Unread = false // the device may have put it elsewhere
		if one.Written |= now; one.Written == c.all(block) {
			one = hole{}
		} else {
			one.Found = c.fingerprint(block)
		}
		if one.Sum == 0 && now != c.all(block) {
			b := make([]byte, min(sums.Block, c.head.Size-block*sums.Block))
			if _, err := c.data.ReadAt(b, block*sums.Block); err != nil {
				return fmt.Errorf("read the disk: %w", err)
			}
			if err := c.sums.writeBlock(block, b); err != nil {
				return err
			}
		}
		found[block] = one
	}
	return c.holes.set(found)
}
