package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

var (
	// ErrOther is wrapped when a copy belongs to another VM, or to one of another pool.
	ErrOther = errors.New("this is the copy of another disk")
	// ErrLater is wrapped when a copy was made for a later generation than this host knows.
	ErrLater = errors.New("the copy was made for a later generation of the VM than this host knows")
)

// Place is where a copy is.
type Place struct {
	// Folder has what lies beside the data.
	Folder string
	// Disks are the guest's disks, Parts how they lie in the space of the copy.
	Disks []Disk
	Parts []layout.Part
	// Beside says that somebody wrote to the disks who is no user of the copy: all of it counts as different from the
	// other one.
	Beside bool
	// Stale says that the copy may be older than its records show, as on a host that was restored from an image. It counts as lost until Trust.
	Stale bool
	// Chosen says that an operator has chosen the copy after it had diverged. It counts as lost until Trust, but keeps its checksums.
	Chosen bool
	// InSync says that the data counts as it is, so a copy of an earlier generation keeps its checksums.
	InSync bool
	// Paired says that the other copy is in sync too, so that it is worth asking about blocks that never had a checksum.
	Paired bool
	// Failed says that the disks refused something since they were opened last: one that takes no writes does not open. It
	// must not be said while somebody else writes to them.
	Failed bool
	// KeepAdded says that growth must not zero the space that it adds to a disk with a Path. That space then counts as different from the other copy.
	KeepAdded bool
	// Extensible reports whether growth may enlarge the file at the Path of a disk; nil: it never may.
	Extensible func(path string) bool
	// Supersedes is the latest generation whose copy may be taken over although the wanted one is of an earlier generation, as a recovery
	// copy is. Its data stays, and all of it counts as different from the other one.
	Supersedes model.Gen
	// Seed is called for each disk whose file is about to be made, with its index and path. It may put a file there. It may be nil.
	Seed func(index int, path string)
	// CounterFile is a file on another device than the copy, if there is one, that remembers what the copy promised.
	CounterFile string
	// Mounted is a file on another device, too, that remembers whether the copies have a file system of their own; empty: nobody asks.
	Mounted string
	// Recent is a file in memory in which the newest checksums outlast a crash of the program; empty: they do not. Boot tells one boot of
	// the machine from another.
	Recent, Boot string
	// Devices are how devices are opened; nil: as package device does.
	Devices device.Opener
	// Cache is the memory for the checksums and digests, which all copies of a host share; nil: the copy has its own.
	Cache *sums.Cache
}

// Disk is where one of the guest's disks is.
type Disk struct {
	Path string // a device or file that is there; empty: a file in the folder, which is made
	File string // the name of that one
	Size int64
	Thin bool // it supports discard, so a resync frees blank extents and does not write them
	// KeptAs is set if the disk was removed from the guest, and says where SetAsideRemoved puts its file. Path is empty then.
	KeptAs string
}

// The files in the folder, beside those with disks.
const (
	intentLogFile = "marks"
	sumsFile      = "sums"
)

// devices returns the only way to write, delete and rename anything of the copy.
func (p Place) devices() *claim.Access { return claim.Of(p.Devices) }

// beside opens a file in the folder, or makes it. One that is too small is made larger.
func (p Place) beside(name string, size int64) (device.Device, error) {
	path := filepath.Join(p.Folder, name)
	if err := p.devices().Extend(path, size); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return p.devices().Create(path, size)
}

// Open opens the copy that want describes, and makes it if there is none. One that was made for an earlier generation is void: all of it counts as
// different from any other. To the copy of another disk nothing is written.
func Open(p Place, want intentlog.Head) (*Copy, error) {
	c := newCopy(p, want)
	err := checkSize(&want)
	if err == nil {
		err = c.open(p)
	}
	if err != nil {
		return nil, fmt.Errorf("open the copy of %s: %w", want.Name, errors.Join(err, c.Abandon()))
	}
	return c, nil
}

func newCopy(p Place, head intentlog.Head) *Copy {
	c := &Copy{
		head: head, thin: p.thinParts(), maybeUnallocated: p.maybeUnallocatedParts(), outside: p.outsideParts(),
		scrub: &scrubProgress{}, paired: p.Paired,
	}
	c.busy.init()
	c.judging.init()
	c.hinted = model.NewBitmap(int(head.Extents))
	c.unblinding.init()
	c.examining.init()
	return c
}

func checkSize(h *intentlog.Head) error {
	extent := int64(h.ExtentSectors) * Sector
	if extent == 0 || extent%sums.Block != 0 || h.Size <= 0 || h.Size%Sector != 0 || (h.Size+extent-1)/extent != int64(h.Extents) {
		return fmt.Errorf("no disk has %d bytes in %d extents of %d bytes", h.Size, h.Extents, extent)
	}
	return nil
}

func (c *Copy) open(p Place) (err error) {
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	if err := p.mounted(); err != nil {
		return err
	}
	if err := os.MkdirAll(p.Folder, 0o700); err != nil {
		return err
	}
	if found, err := p.present(); err == nil && found.SameVM(c.head) {
		p.ReplayChecksums()
	}
	if err := p.grow(&c.head); err != nil {
		return err
	}
	if err := c.openIntentLog(p); err != nil {
		return err
	}
	if err := c.openData(p); err != nil {
		return err
	}
	if err := p.dropDigests(new(c.intentLog.State())); err != nil {
		return err
	}
	if c.sums, err = p.takeChecksums(&c.head, c.intentLog.State().Opening); err != nil {
		return err
	}
	return c.begin(p)
}

// openData opens the disks.
func (c *Copy) openData(p Place) error {
	disks := make([]device.Device, 0, len(p.Disks))
	for i, d := range p.Disks {
		if p.Seed != nil && d.Path == "" {
			p.Seed(i, filepath.Join(p.Folder, d.File))
		}
		one, err := p.open(&d)
		if err != nil {
			return errors.Join(err, join(p.Parts, disks).Close())
		}
		disks = append(disks, one)
	}
	c.data = join(p.Parts, disks)
	return nil
}

// Room returns how many bytes in a folder are free, and not reserved for the host's VMs.
func (p Place) Room(folder string) (int64, error) { return p.devices().Room(folder) }

func (p Place) open(d *Disk) (device.Device, error) {
	if d.removed() {
		return nullDevice(d.Size), nil
	}
	if d.Path != "" {
		return p.devices().Open(p.path(d), d.Size)
	}
	return p.beside(d.File, d.Size)
}

// begin looks at what the last one to use the copy left.
func (c *Copy) begin(p Place) error {
	state := c.intentLog.State()
	outdated := c.broken(p) || c.lost || state.Lost || p.Stale || p.Chosen && p.writtenSinceClose(&state)
	c.lost = outdated || p.Chosen
	if err := c.loadHoles(p); err != nil {
		return err
	}
	if outdated {
		_ = c.holes.dropUnshared() // the copy must also open on a full file system, and a resync overwrites those that stay
	}
	if err := c.restoreHoleSums(); err != nil {
		return err
	}
	opening := c.intentLog.NewOpening()
	if err := c.sums.blank.Renew(state.Opening, opening); err != nil {
		return err
	}
	void := outdated || p.Beside
	if err := c.takeChanges(p, &state, opening, void || c.lost); err != nil {
		return err
	}
	c.blind, c.noHints = unreliableExtents(&state), void || state.Opening == 0
	if void {
		c.blind.Fill(int(c.head.Extents))
	}
	if c.changedBeside = c.lost || p.Beside; c.changedBeside {
		state.Marked.Fill(int(c.head.Extents))
		c.intentLog.IntendAll(state.Marked, nil)
	}
	if c.lost {
		c.intentLog.Lose()
	}
	c.some = c.blind.Len() > 0
	c.scrub.load(p, &c.head, c.blind, void)
	if c.some && !c.changedBeside {
		c.beginUntouched()
	}
	c.secured.extents, c.secured.written = state.Marked, model.NewBitmap(int(c.head.Extents))
	c.secured.extents.Subtract(c.blind)
	if p.Failed {
		if err := c.tryWrite(); err != nil {
			return err
		}
	}
	if err := c.logInUse(); err != nil {
		return err
	}
	c.beginRecent(p, opening)
	_ = c.Remember() // a full system disk keeps nobody from the copy; whoever uses it tries that again
	return nil
}

// restoreHoleSums gives the bad blocks their checksums. A crash can have cleared them, and so does growth for the last block of a disk.
func (c *Copy) restoreHoleSums() error {
	for block, one := range c.holes.of {
		if err := c.sums.Write(block, []sums.Sum{one.Sum}); err != nil {
			return err
		}
	}
	return nil
}

// tries is in how many places a disk that failed is tried: one that cannot be read there may be mended by what is written next.
const tries = 4

// tryWrite finds out whether the disk takes writes. It writes what is there already.
func (c *Copy) tryWrite() error {
	b := make([]byte, min(sums.Block, c.head.Size))
	var unread error
	for i := range int64(tries) {
		at := (c.head.Size - int64(len(b))) / sums.Block * i / tries * sums.Block
		if _, err := c.data.ReadAt(b, at); err != nil {
			unread = fmt.Errorf("read the disk: %w", err)
			continue
		}
		if block := at / sums.Block; c.contradictsChecksum(block, b) { // the medium may have it right, until this is written
			c.noteUnreadable(span{block, block})
			continue
		}
		if _, err := c.data.WriteAt(b, at); err != nil {
			return fmt.Errorf("write to the disk: %w", err)
		}
		return c.data.Sync()
	}
	return unread
}

// contradictsChecksum reports whether a block is known to have other data. Unlike a read it changes nothing, so it may precede logInUse.
func (c *Copy) contradictsChecksum(block int64, data []byte) bool {
	known := make([]sums.Sum, 1)
	if c.isBlind(uint32(block/c.extentBlocks())) || c.sums.Read(block, known) != nil {
		return false
	}
	return known[0] != 0 && known[0] != sums.Of(data)
}

// openIntentLog finds out which copy there is. Damaged records are those of a copy that lost what it had promised.
func (c *Copy) openIntentLog(p Place) error {
	d, err := p.devices().Open(filepath.Join(p.Folder, intentLogFile), 0)
	if errors.Is(err, os.ErrNotExist) {
		if err = p.finishRelease(); err == nil {
			d, err = p.beside(intentLogFile, c.head.Bytes())
		}
	}
	if err != nil {
		return err
	}
	m, err := intentlog.Open(d)
	if err == nil && m.Head().Is(c.head) {
		c.intentLog, c.intentLogDevice = m, d
		return nil
	}
	var inherited *intentlog.State
	if err == nil {
		found := m.Head()
		if err = c.replaces(&found, p.Supersedes); err == nil {
			inherited = p.inherit(m, &c.head)
			err = m.Detach()
		} else {
			return errors.Join(err, m.Close())
		}
	}
	c.lost = errors.Is(err, intentlog.ErrDamaged)
	if err == nil || c.lost || errors.Is(err, intentlog.ErrNone) {
		if d.Size() < c.head.Bytes() {
			if err = d.Close(); err == nil {
				d, err = p.beside(intentLogFile, c.head.Bytes())
			}
			if err != nil {
				return err
			}
		}
		c.intentLogDevice = d
		if inherited != nil {
			c.intentLog, err = intentlog.Grow(d, c.head, *inherited)
		} else {
			c.intentLog, err = intentlog.Create(d, c.head)
		}
	}
	if err != nil {
		return errors.Join(err, d.Close())
	}
	return nil
}

// replaces returns why a new copy must not take the place of the one that was found, or nil.
func (c *Copy) replaces(found *intentlog.Head, supersedes model.Gen) error {
	switch want := &c.head; {
	case !found.SameVM(*want):
		return fmt.Errorf("%w: VM %s (%d) of the pool %s", ErrOther, found.Name, found.VM, found.Pool)
	case found.Made > max(want.Made, supersedes):
		return fmt.Errorf("%w: %v, not %v", ErrLater, found.Made, want.Made)
	case found.Made == want.Made:
		return fmt.Errorf("%w: of %v bytes, not of %v", ErrOther, found.Sizes(), want.Sizes())
	}
	return nil
}

// Erase removes a copy that was made for an earlier generation than gen, with all that belongs to it. A device that was given stays.
func Erase(p Place, gen model.Gen) error {
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	if head, err := p.Found(); head == nil || err == nil && head.Made >= gen || errors.Is(err, intentlog.ErrNewer) {
		return err
	}
	removeRecent(p.Recent)
	return errors.Join(p.devices().Erase(p.Folder), p.devices().Remove(p.CounterFile))
}

// besideDisks are the files that go when the disks are left, in this order. As long as the last one is there, an interrupted Release can be done again.
var besideDisks = []string{
	baselineFile, grownFile, scrubFile, periodsFile, changesFile, digestsFile, blankFile, sumsFile, journalFile, holesFile, intentLogFile,
}

// Release leaves the guest's disks to whoever wants them, and removes the rest, if the copy was made up to the generation gen. The folder of disks that
// Holdfast made gets another name, so that no later copy takes its place.
func Release(p Place, gen model.Gen) error {
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	head, err := p.Found()
	if err != nil || head == nil || head.Made > gen {
		return err
	}
	removeRecent(p.Recent)
	err = p.devices().Remove(p.CounterFile)
	for _, name := range besideDisks {
		err = errors.Join(err, p.devices().Remove(filepath.Join(p.Folder, name)))
	}
	return errors.Join(err, p.setAside())
}

// setAside moves the files that are left of the copy to another folder.
func (p Place) setAside() error { return p.devices().MoveAside(p.Folder, p.Released()) }

// finishRelease sets disks aside that Release left where a new copy is to be. Nothing remembers promises of theirs: else the records of a copy are lost, and
// its disks may be all that there is.
func (p Place) finishRelease() error {
	left := slices.ContainsFunc(p.Disks, func(d Disk) bool {
		_, err := os.Lstat(filepath.Join(p.Folder, d.File))
		return d.Path == "" && err == nil
	})
	if k := readDurabilityCounter(p.CounterFile); !left || k.Made != 0 || k.Count != 0 {
		return nil
	}
	return errors.Join(p.setAside(), os.MkdirAll(p.Folder, 0o700))
}

// Found returns what copy there is, or nil.
func (p Place) Found() (*intentlog.Head, error) {
	d, err := p.devices().Open(filepath.Join(p.Folder, intentLogFile), 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	head, err := intentlog.ReadHead(d)
	return &head, errors.Join(err, d.Close())
}
