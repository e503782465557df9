package volume

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/runner"
	"holdfast/xen/core/node"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/vm/recovery"
)

// role is what the control log says about this host's copy. The loop gives it to the opener.
type role struct {
	geometry
	pool.Config
	self       model.NodeID
	host       string // its name
	chosen     bool   // the copy is judged as if an operator had chosen it, which gives it a place here again
	restored   bool   // a restore is about to replace all its data
	running    bool   // the guest runs here
	past       model.Gen
	forgotten  bool         // the rest is about no VM, or about the next one with its number
	definition string       // the document
	namesakes  []model.VMID // the other VMs of the pool that have its name, and so its folder
}

func (v *Volume) role() role {
	state, id := v.node.Pool(), v.env.ID
	definition := state.Document(model.DocumentKey{VM: id, Number: node.DocumentDefinition}).Data
	past := state.Past(id)
	return role{
		geometry: v.geometry, Config: state.VM(id), self: v.node.Self(), host: v.node.SelfName(), running: v.guest.Domains().Running,
		past: past, forgotten: v.since <= past, definition: definition, namesakes: v.node.Namesakes(id),
	}
}

// creates reports whether this host brings the disks of a VM that has never run in the pool.
func (r *role) creates() bool { return r.Gen == 0 || r.Cause == pool.KindCreate && r.Primary == r.self }

func (r *role) inSync() bool { return r.InSync.Has(r.self) }

// onDevices returns the files in whose place this host has the guest's own devices.
func (g *geometry) onDevices() (files []string) {
	for _, d := range g.disks {
		if d.Own != "" {
			files = append(files, d.file)
		}
	}
	return files
}

// finding is what is in the folder of a copy.
type finding struct {
	runner.CopyFacts
	// obstacle tells operators why the copy cannot be opened as it is, or is nil.
	obstacle error
	// claims are those of its disks, as they are to be stored.
	claims []claim.Claim
	// edited says that whatever is not recognized looks like a change from dom0, about which keep-copy decides.
	edited bool

	head   *intentlog.Head // nil: there is none, or it is damaged
	stored *storedRecord   // as it was read; nil: there is none
	// record is that of this VM's copy, as it is to be stored; nil: there is no such copy.
	record *storedRecord
	// reserved says that the VM's first disk is on a device of this host that has never been opened.
	reserved bool
	// unreleased says that the other VM is a forgotten VM that had the name and the number.
	unreleased bool
	// missing are the files of disks that the copy has lost.
	missing []string
	// known says that this member has had the copy open, by a file on its system disk.
	known bool
	// makesRoom says that a new copy needs its place, although it may have the only good version of a block.
	makesRoom bool
}

// errForgotten keeps a late job of a forgotten VM from recording its copy as that of the next VM.
var errForgotten = errors.New("the VM was removed from the pool")

// errNamesake keeps two VMs of one name from displacing each other's copies.
var errNamesake = errors.New("its folder has the copy of another VM with the same name")

// inspect finds out what is in the folder of the closed copy. It writes nothing.
func (o *opener) inspect(r *role) (f finding, err error) {
	if r.forgotten {
		return f, errForgotten
	}
	if err := o.place.CheckMounted(); err != nil {
		return f, err
	}
	head, err := o.place.Found()
	damaged, unfinished := errors.Is(err, intentlog.ErrDamaged), errors.Is(err, intentlog.ErrNone)
	if err == nil {
		f.head = head
	} else if !damaged && !unfinished {
		return f, err
	}
	if f.stored, err = readRecord(o.place); err != nil {
		return f, err
	}
	if f.stored != nil && slices.Contains(r.namesakes, f.stored.VM) {
		return f, errNamesake
	}
	f.known = exists(o.place.CounterFile)
	hasFile := o.hasDiskFile(r)
	first, _ := o.claims.Get(claim.Key{Owner: o.owner, Disk: r.disks[0].file})
	f.reserved = first.State == claim.Reserved
	hasHeader := f.head != nil || damaged || unfinished && f.stored != nil
	f.Exists = hasHeader || f.known && hasFile
	_, claimedByOther := o.claims.Find(func(c claim.Claim) bool { return c.Exclusive() && c.Name == o.owner.Name && c.Owner != o.owner })
	if !hasHeader && claimedByOther { // its release was interrupted
		f.OtherVM, f.unreleased, f.obstacle = true, true, disk.ErrOther
	}
	if !f.Exists || f.OtherVM {
		return f, nil
	}
	record := o.recordOf(&f, r, hasFile)
	if r.past != 0 {
		// A copy whose age is lost with its journal's state opens as partial.
		if f.unreleased, err = madeUpTo(o.place, f.head, f.stored, r.past); err != nil && !errors.Is(err, recovery.ErrDamaged) {
			return f, err
		}
	}
	f.OtherVM, f.OtherMember = f.isOfOtherVM(&record, r), record.Foreign
	if f.OtherVM {
		f.obstacle = disk.ErrOther
		return f, nil
	}
	switch f.missing = o.missingFiles(r, f.head); len(f.missing) {
	case 0:
	case len(r.disks):
		record.CopyRecord = model.CopyRecord{Partial: true}
	default:
		record.Partial, record.Since = true, 0 // with Since, the log's word would make it whole
	}
	record.Partial = record.Partial && !disk.HalfRestored(o.place) // the opening completes that
	record.Member, record.Past, record.OnDevices = o.cfg.Member, max(record.Past, r.past), r.onDevices()
	f.record = &record
	return f, nil
}

// hasDiskFile reports whether the copy's folder has the file of one of the guest's disks.
func (o *opener) hasDiskFile(r *role) bool {
	return slices.ContainsFunc(r.disks, func(d guestDisk) bool { return exists(filepath.Join(o.place.Folder, d.file)) })
}

// madeUpTo reports whether a copy is that of a VM that was forgotten in generation gen or before, and not of a later one with its
// number. head and record may be nil. The header of a recovery copy does not tell, but the state of its journal does.
//
// Claims cannot tell either: a VM may have been forgotten while its host ran a release without claims, or was down for the upgrade.
// Its copy has none then, and the next VM with its name and number would adopt it.
func madeUpTo(place disk.Place, head *intentlog.Head, record *storedRecord, gen model.Gen) (bool, error) {
	if head == nil && record == nil || head != nil && head.Made > gen || record != nil && gen != 0 && record.Past >= gen {
		return false, nil
	}
	since, err := recovery.Since(place)
	if errors.Is(err, recovery.ErrDamaged) && record != nil {
		err = nil
	}
	return err == nil && since <= gen, err
}

// missingFiles returns the files that a copy with the given header should have, and has not.
func (o *opener) missingFiles(r *role, head *intentlog.Head) (missing []string) {
	had := 1
	if head != nil {
		had = len(head.Sizes())
	}
	for age, i := range layout.ByAge(r.parts) {
		if age >= had || i >= len(r.disks) || r.disks[i].Own != "" || r.creates() {
			continue
		}
		if path := filepath.Join(o.place.Folder, r.disks[i].file); !exists(path) {
			missing = append(missing, path)
		}
	}
	return missing
}

// recordOf returns the record of the copy that was found. One that a release without records made gets it here.
func (o *opener) recordOf(f *finding, r *role, hasFile bool) storedRecord {
	_, state, err := o.place.ReadIntentLog()
	if f.stored != nil && !state.Unrecorded { // after a downgrade it is out of date
		record := *f.stored
		record.Foreign = record.Foreign || record.Member != o.cfg.Member
		return record
	}
	record := storedRecord{VM: r.head.VM, OnDevices: r.onDevices()}
	if f.stored != nil {
		record.Serial = f.stored.Serial
	}
	if record.Foreign = !f.known && !r.inSync(); record.Foreign && !hasFile {
		record.OnDevices = []string{r.disks[0].file}
	}
	// Since lets the engine correct the guess if the log has more to say.
	incomplete := err == nil && f.looksIncomplete(state.Marked)
	if incomplete && r.disks[0].Own == "" && !record.Foreign && !r.inSync() && !r.Former.Has(r.self) && !recovery.HasPoint(o.place) {
		record.Partial, record.Since = true, 1
	}
	return record
}

// looksIncomplete guesses from the write-intent log whether a first copy is still under way. Until its end all extents are marked, or
// the last one if it saved its progress before a downgrade.
func (f *finding) looksIncomplete(marked model.Bitmap) bool {
	return f.head != nil && (marked.Len() == int(f.head.Extents) || f.stored != nil && f.stored.Partial && marked.Has(f.head.Extents-1))
}

// isOfOtherVM reports whether the header and the record of a copy are about other data than this host's copy of the VM. Claims cannot
// tell that. There are none after an upgrade or a reinstallation, or if their file was damaged, and checkFiles and deviceClaim then
// derive them from a folder that has passed this test. Nor do they cover metadata, which may be that of the wrong file system.
func (f *finding) isOfOtherVM(record *storedRecord, r *role) bool {
	wasOnDevice := func(d guestDisk) bool { return slices.Contains(record.OnDevices, d.file) }
	movedToFile := slices.ContainsFunc(r.disks, func(d guestDisk) bool { return d.Own == "" && wasOnDevice(d) })
	movedToDevice := r.disks[0].Own != "" && !wasOnDevice(r.disks[0])
	var otherOwner, otherSizes bool
	if h := f.head; h != nil {
		otherOwner = !h.SameVM(r.head)
		otherSizes = !slices.Equal(h.Sizes(), r.head.Sizes())
	}
	switch {
	case f.unreleased, movedToFile, movedToDevice, otherOwner, record.VM != r.head.VM:
		return true
	case record.Past > r.past && r.Gen > record.Past: // of a later VM: an override has brought this one back, and the log is not just behind
		return true
	case r.creates(): // of an earlier pool, or of a history that an override made void
		return record.Foreign || record.Newest().Gen > r.Gen
	}
	return record.Foreign && (len(record.OnDevices) > 0 || otherSizes)
}

// isNew reports whether this host brings the disks of a VM that has never run in the pool. Such a VM is in sync on its host alone, and
// may have been stopped before its copy was made.
func (f *finding) isNew(r *role) bool {
	switch {
	case r.creates():
		return true
	case r.InSync != model.Nodes(r.self):
		return false
	case f.OtherVM: // unless that is explained, the wrong file system may be mounted
		return f.unreleased || f.reserved
	}
	return r.disks[0].Own != "" && !f.known && !f.Exists
}

// newRecord returns the record of a copy that is about to be made. The first copy of a VM begins its history.
func (o *opener) newRecord(f *finding, r *role, first bool) *storedRecord {
	record := &storedRecord{Member: o.cfg.Member, VM: r.head.VM, Past: r.past, OnDevices: r.onDevices()}
	if f.stored != nil {
		record.Serial = f.stored.Serial
	}
	if first {
		record.Origin = rand.Uint64() | 1
		record.History = []model.Branch{{Gen: r.Gen, ID: record.Origin}}
		record.Progress = model.FirstProgress
	} else {
		record.Partial = r.disks[0].Own == "" // on a device only the metadata is lost
	}
	return record
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
