package campaign

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A disk consists of slots. Only the first block of each is ever written, so that a few writes cover several extents.
const (
	blockSize = 4 << 10
	slotSize  = 32 << 10
	// diskSlots is the size of a new disk: four extents.
	diskSlots = 8
)

// magic and the write's number begin a block. The rest is zeros, so a power cut cannot tear it. The number is there numberRepeats times, or
// two writes would differ in so few bytes that the pool takes it for damage.
var magic = []byte("\xf7holdfast-write\xf7")

const numberRepeats = 8

// write is the unique content of a block.
type write struct {
	number   int
	vm       *vm // nil: it is foreign, or belongs to the VM that brings it
	by, disk string
	slot     int
	at       time.Duration
	replaces *write // what the writer found there; nil: zeros
	// destroyed says that a fault or an administrator has destroyed the last disk that had it.
	destroyed bool
	// setAside says that its VM has continued without it after an override.
	setAside bool
	// untraceable says that its VM may continue without it from an image that is too young for any member to notice.
	untraceable bool
	// unrecorded says that only a restored host had it, and that the image has replaced the records which showed that.
	unrecorded bool
	// afterDiscard says that the rest of its slot was discarded before it.
	afterDiscard bool
	fromDom0     bool
	// result is all disks of its guest just after it; nil: no guest wrote it.
	result diskState
}

func (x *write) String() string {
	if x == nil {
		return "zeros"
	}
	return fmt.Sprintf("write %d (%s, slot %d of %s, at %.3fs)", x.number, x.by, x.slot, x.disk, x.at.Seconds())
}

func (x *write) block() []byte {
	block := make([]byte, blockSize)
	number := binary.BigEndian.AppendUint32(nil, uint32(x.number))
	copy(block[copy(block, magic):], bytes.Repeat(number, numberRepeats))
	return block
}

// writes is a set.
type writes map[*write]bool

// history returns the writes and all that they have replaced. A disk with them has lost none of those.
func (s writes) history() writes {
	all := writes{}
	for x := range s {
		for ; x != nil && !all[x]; x = x.replaces {
			all[x] = true
		}
	}
	return all
}

// without returns the writes that another set lacks, oldest first.
func (s writes) without(other writes) []*write {
	rest := slices.DeleteFunc(slices.Collect(maps.Keys(s)), func(x *write) bool { return other[x] })
	slices.SortFunc(rest, func(a, b *write) int { return a.number - b.number })
	return rest
}

func (s writes) keepOnly(keep func(*write) bool) {
	maps.DeleteFunc(s, func(x *write, _ bool) bool { return !keep(x) })
}

func describe(lost []*write) string {
	if len(lost) == 1 {
		return lost[0].String()
	}
	return fmt.Sprintf("%v and %d more", lost[0], len(lost)-1)
}

// dataset is the data of a VM from its creation or restore on. A name that is used again gets another one.
type dataset struct {
	// first is what the VM brought. Every whole copy has that, so only a restore or the removal of a disk may lose it.
	first writes
	// brought is the data of others that an operator has given it, such as a backup. borrowed says that this is yet to be decided.
	brought  writes
	borrowed bool
	// blank says that it began with empty disks.
	blank bool
	// temporary says that it is a probe guest's, which may be deleted.
	temporary bool
	// kept must exist on some disk. required must also be on the disks of any guest that answers clients.
	kept, required writes
	// host has the VM's own volume; nil: all its copies are files that Holdfast has created.
	host       *machine
	volume     string
	leftVolume bool            // its copy may have left that volume
	edited     bool            // a copy was changed from dom0
	damaged    *write          // see corruption
	rotted     []*write        // have gone bad in some copy
	removed    map[string]bool // for each disk that a guest has had, whether the last guest was without it
	removable  map[string]bool // disks that an operator has asked to remove
	speaker    *guest          // the last that began to answer clients
	prompts    []*prompt       // of commands that are running
	overrides  int             // ledger.overrides when a guest last answered in a calm pool
	// common was in every copy at the last override, and sinceOverride was acknowledged after it.
	common, sinceOverride writes
	youngImage            *youngImage // nil: its only copy in sync has not gone back to one since a guest last answered

	replacements []*replacement // that may yet take effect
	replaced     *replacement   // the last that has; nil: none, or an operator has chosen other data since
	everReplaced bool           // one was begun
	mayBeTorn    bool           // an operator has chosen a copy that was not in sync
	rewound      time.Time      // when an operator may last have given up writes
}

// vm is what the test knows about a name.
type vm struct {
	oldCopies oldCopies
	vmFacts

	name    string
	current *dataset
	offers  []*offer
	origin  *machine // has the volume with which it was last defined
	guests  []*guest
	boots   int
	// answered is when the newest write began that a client has heard of.
	answered time.Time
	served   uint64       // the count of requests in the newest reply
	move     *plannedMove // nil: none is being checked
	// removed is when a command may last have removed it, and lastSeen the last guest to answer that has started since.
	removed  time.Time
	lastSeen *guest
	// removalPending says that this command was interrupted, so its operation may still be at work.
	removalPending bool
	// reconfigured is when its in-sync set or its level last changed, or it was switched on or off.
	reconfigured time.Time
	// driveReplaced says that a blank drive has taken the place of its volume.
	driveReplaced bool
	// oldChecksumsOn is the host that was last restored unnoticed, with its folder for copies and without its volumes.
	// chosenSince is the host whose copy an operator has last chosen after that.
	oldChecksumsOn, chosenSince *machine
	withoutChecksums            span // from that host's image until its restore
	// unlisted is when the pool's log last lost a VM of the name.
	unlisted time.Time
	// snapshotExpiry is the setting that an operator may have given it.
	snapshotExpiry time.Duration

	// beyondRepair are the writes that have been damaged in all its copies, the oldest first.
	beyondRepair []*write
}

// offer is data with which a VM may be created or restored. Whether a command that was interrupted has done so shows when a guest boots.
type offer struct {
	*dataset
	content writes
	exact   bool // the VM's present data may descend from it

	clone  *operation // makes the VM from another one, a snapshot or a stored backup; nil: none does
	source diskState  // of that, if it is known
}

// ledger is what the test knows about all data.
type ledger struct {
	all      []*write
	datasets []*dataset
	vms      map[string]*vm
	backups  map[string]writes // by path
	// acknowledgedUnder has what guests have acknowledged, by their VM Generation ID.
	acknowledgedUnder map[[16]byte]writes

	snapshots     []*snapshot // the oldest first
	storedBackups []string    // the paths of those that operators have stored in destinations

	// overrides counts how often quorum was overridden, and settledOverrides how many of these all members know of.
	overrides, settledOverrides int
	// survivorAlone says that all machines but one have been off since the last override, so that the brain cannot have split.
	survivorAlone bool
	// reusedUnnoticed says that a volume was reused whose host may not have heard yet that it was handed back.
	reusedUnnoticed bool
}

func newLedger() ledger {
	return ledger{vms: map[string]*vm{}, backups: map[string]writes{}, acknowledgedUnder: map[[16]byte]writes{}}
}

func (l *ledger) vm(name string) *vm {
	if l.vms[name] == nil {
		d := l.newDataset()
		d.blank, d.temporary = isTemporary(name), isTemporary(name)
		l.vms[name] = &vm{name: name, current: d}
	}
	return l.vms[name]
}

func (l *ledger) newDataset() *dataset {
	d := &dataset{first: writes{}, kept: writes{}, required: writes{}, removable: map[string]bool{}, removed: map[string]bool{}}
	d.overrides, d.sinceOverride = l.settledOverrides, writes{}
	l.datasets = append(l.datasets, d)
	return d
}

func (w *world) newWrite(by, disk string, slot int, replaces *write) *write {
	w.all = append(w.all, &write{number: len(w.all), by: by, disk: disk, slot: slot, at: time.Since(w.began), replaces: replaces})
	return w.all[len(w.all)-1]
}

// decode returns the write with which data begin, or nil.
func (l *ledger) decode(data []byte) *write {
	if number, is := bytes.CutPrefix(data, magic); is && len(number) >= 4 && int(binary.BigEndian.Uint32(number)) < len(l.all) {
		return l.all[binary.BigEndian.Uint32(number)]
	}
	return nil
}

// scan adds the writes that are anywhere in some data.
func (l *ledger) scan(data []byte, found writes) {
	for i := bytes.Index(data, magic); i >= 0; i = bytes.Index(data, magic) {
		if x := l.decode(data[i:]); x != nil {
			found[x] = true
		}
		data = data[i+len(magic):]
	}
}

// running returns the guest that was started last, if it has not ended.
func (v *vm) running() *guest {
	if n := len(v.guests); n > 0 && v.guests[n-1].ctx.Err() == nil {
		return v.guests[n-1]
	}
	return nil
}

func (l *ledger) offer(v *vm, content writes, exact bool) *offer {
	o := &offer{dataset: l.newDataset(), content: content, exact: exact}
	o.brought = content
	if !exact { // a VM that is restored has other copies, which are whole without it
		o.first = content
	}
	v.offers = append(v.offers, o)
	return o
}

// accept makes an offer the VM's data, unless that has happened.
func (v *vm) accept(o *offer) {
	if i := slices.Index(v.offers, o); i >= 0 {
		if o.exact {
			o.replacements = slices.Clone(v.current.replacements)
		}
		if o.host == nil && v.current.host != nil { // VM.cfg names the volume of the earlier VM, which a later protect would rightly boot
			v.current.host.removeGuestConfig(v.name)
		}
		v.current, v.offers = o.dataset, slices.Delete(v.offers, i, i+1)
		v.origin = cmp.Or(o.host, v.origin)
		maps.Copy(o.kept, o.content)
		maps.Copy(o.required, o.content)
	}
}

func (w *world) startsWith(g *guest, o *offer) bool {
	switch {
	case o.clone != nil:
		return w.recognizeClone(g, o)
	case o.exact:
		return maps.Equal(o.content, g.view())
	}
	return len(o.content.without(g.view().history())) == 0
}

// recognize finds out which data a guest has started with.
func (w *world) recognize(g *guest) {
	v := g.vm
	g.found = g.state()
	for _, o := range slices.Backward(v.offers) {
		if w.startsWith(g, o) {
			v.accept(o)
			break
		}
	}
	g.data = v.current
	w.recognizeReplacement(g)
	g.recognized = len(g.data.first)+len(g.data.required) > 0
	if g.data.borrowed {
		w.takeOver(g)
	}
	for _, d := range g.disks {
		g.data.removed[d.name] = false
	}
	for name := range g.data.removable {
		if g.disk(name) == nil {
			if _, had := g.data.removed[name]; had {
				g.data.removed[name] = true
			}
			onOtherDisk := func(x *write) bool { return x.disk != name }
			g.data.required.keepOnly(onOtherDisk)
			g.data.first = maps.Clone(g.data.first) // it may also be the content of a backup
			g.data.first.keepOnly(onOtherDisk)
		}
	}
}

// acknowledge is called when a client hears of a write that a guest began at some time. Only now does it matter what the guest has read:
// one that never gets to answer harms nobody.
func (w *world) acknowledge(g *guest, began time.Time) {
	w.result.Writes++
	d := g.data
	if began.After(g.vm.answered) {
		g.vm.answered = began
	}
	if g.started.After(g.vm.removed) {
		g.vm.lastSeen = g
	}
	w.reviewYoungImage(g)
	owed := w.owedToGuest(d)
	if w.noteCalm(began) {
		g.abandoned = false // a command whose outcome was unknown has had no effect, or else this is a second instance
		if w.maySplit(d) {
			d.overrides = w.overrides
			d.continueFrom(g)
		}
	}
	if g.abandoned || slices.ContainsFunc(d.prompts, func(p *prompt) bool { return p.abandons(g) }) {
		w.keepLateWrite(g, began)
		return
	}
	if g.firstReply.IsZero() {
		g.firstReply = time.Now()
		if d.speaker == nil || !g.started.Before(d.speaker.started) {
			d.speaker = g
		}
	}
	switch history := g.view().history(); {
	case len(d.first.without(history)) > 0:
		w.violate(RuleStale, "%s runs on a disk that was never whole: it lacks %s", g, describe(d.first.without(history)))
	case !g.recognized && len(d.first)+len(d.required) == 0 && len(g.vm.guests) == 1 && !d.blank:
		w.violate(RuleStale, "%s runs on other data than it was given", g)
	case !w.maySplit(d) && d.speaker != g && began.After(d.speaker.firstReply):
		w.violate(RuleInstances, "%s answers clients, and so does %s", g, d.speaker)
	case d.speaker == g && len(owed.without(history)) > 0:
		w.violate(RuleStale, "%s answers clients, and its disks lack %s", g, describe(owed.without(history)))
	}
	w.checkGenerationID(g)
	w.checkReplaced(g, began)
	w.checkNotTakenBack(g, began)
	d.promise(g)
}

// promise notes that all that a guest has flushed must survive.
func (d *dataset) promise(g *guest) {
	for x := range g.view() {
		d.kept[x], d.required[x], x.destroyed = true, true, false
		d.sinceOverride[x] = true
	}
}

// prompt is an operator's consent to a loss.
type prompt struct {
	data *dataset
	// abandons reports whether a guest is on the side that loses.
	abandons func(*guest) bool
	// What was promised before, for a command that is refused.
	first, kept, required writes
}

// consent releases the pool from its promises about a dataset, except for the writes that must remain.
func (d *dataset) consent(remain func(*write) bool, abandons func(*guest) bool) *prompt {
	p := &prompt{data: d, abandons: abandons, first: d.first, kept: maps.Clone(d.kept), required: maps.Clone(d.required)}
	d.kept.keepOnly(remain)
	d.required.keepOnly(remain)
	d.prompts = append(d.prompts, p)
	return p
}

// close ends a prompt with its command. One that was refused has changed nothing.
func (p *prompt) close(v *vm, refused bool) {
	d := p.data
	alone := len(d.prompts) == 1
	d.prompts = slices.DeleteFunc(d.prompts, func(other *prompt) bool { return other == p })
	for _, other := range d.prompts { // they must not bring back what this one has released
		other.first, other.kept, other.required = d.first, nil, nil
	}
	switch {
	case !refused:
		d.replaced, d.rewound = nil, time.Now()
		for _, g := range v.guests {
			g.abandoned = g.abandoned || p.abandons(g)
		}
	case alone:
		d.first = p.first
		maps.Copy(d.kept, p.kept)
		maps.Copy(d.required, p.required)
	}
}
