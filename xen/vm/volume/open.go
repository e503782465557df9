package volume

import (
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/recovery"
	"holdfast/xen/vm/vmenv"
)

// copyState is what the loop knows of the copy.
type copyState struct {
	open     *disk.Copy // nil: closed, or being opened
	request  uint64     // the ID of the EffectOpen that is wanted; 0: none is
	ioFailed bool       // an operation has failed since the copy was opened
	blank    bool       // it has none of the VM's data
	err      error      // why it could not be opened the last time
	errSince time.Time
	record   *model.CopyRecord // what the opening has found, until the engine is told
	common   commonState
	openings uint64                 // how many were asked for
	larger   *hypervisor.Definition // see Needs.Growth

	checkpointed  bool      // like record, for storedRecord.ranWithCheckpoints
	checkpointsIn model.Gen // the last one in which noteCheckpoints has written the record
	cutInSync     bool      // storedRecord.CutInSync after the opening
	cutRecorded   bool      // the record still has that
}

// open ends the I/O in flight and opens the copy, also if it is open.
func (v *Volume) open(e *model.Effect) {
	id, stale, ioFailed := e.ID, e.Flags.Has(model.FlagLost), v.copy.ioFailed
	g, definition, domains := v.beginOpening(), v.definition, v.guest.Domains()
	g.head.Made = e.Gen
	chosen := stale && v.node.Engine().ChosenAfterDiverging(v.env.ID)
	stoppedTarget := g.Off && !g.inSync()
	r := &referee{v: v, paired: g.inSync() && g.InSync.Len() > 1, ioTimeout: v.node.Settings().Mirror.IOTimeout}
	v.closeCopy(func(o *opener) {
		o.close((*disk.Copy).Close)
		if !domains.Running {
			o.detachLeftovers(g.disks, domains.Paused)
		}
		// Failed tests the disk with a write. Nobody else writes to it: I/O begins, and can fail, only once the mirror is interposed.
		o.place.Failed, o.place.Stale, o.place.Chosen = ioFailed, stale && !chosen, chosen
		o.place.Paired = r.paired
		c, record, err := o.open(&g)
		if errors.Is(err, errNotWanted) {
			return // the engine has given the copy up, so this is no disk fault
		}
		var larger *hypervisor.Definition
		if errors.Is(err, disk.ErrOther) {
			larger = o.largerDefinition(&g)
		}
		if err == nil && stoppedTarget {
			o.env.Failed("watch the copy for writes from dom0", o.writers.Start(o.place))
		}
		checkpointed := new(o.record.get()).ranWithCheckpoints()
		if err == nil {
			r.paired = o.noteCut(c, r.paired)
			c.SetReferee(r.judge)
			// Before the engine hears that the copy is open: the guest's first write already depends on them.
			if found := o.recoverProperties(definition, g.disks, domains.Domain); found != nil {
				v.node.Post(func() { v.adoptProperties(found) })
			}
		}
		cutRecorded := o.record.get().CutInSync
		v.node.Post(func() {
			v.copy.cutInSync, v.copy.cutRecorded = cutRecorded, cutRecorded
			v.copy.record, v.copy.checkpointed, v.copy.larger = record, checkpointed, larger
			v.opened(id, c, err)
		})
	})
	v.copy.request = id
}

// LoseFileSystem gives up the copy, because the file system with its files or its metadata has failed. Its descriptors stay dead
// even when that is mounted again. It is not for use inside an effect.
func (v *Volume) LoseFileSystem() {
	o := v.opener
	o.queue.AddOnce("lose", func() { o.staleFiles, o.staleWrites = true, true })
	if v.copy.open != nil {
		v.copy.ioFailed = true
		v.node.Step(&model.Event{Kind: model.EventCopyFailed, VM: v.env.ID})
	} else if v.copy.request == 0 { // no opening will come and close them
		o.queue.Add(o.closeStaleFiles)
	}
}

// beginOpening notes that the copy is wanted again, and returns what the opener has to know.
func (v *Volume) beginOpening() role {
	v.copy.openings++
	v.leftover = leftoverState{}
	return v.role()
}

// opened gives the engine the result of an EffectOpen. If the copy is not wanted any more, the job that closes it is already queued.
func (v *Volume) opened(id uint64, c *disk.Copy, err error) {
	v.noteOpenResult(err)
	s := &v.copy
	ev := model.Event{Kind: model.EventOpened, VM: v.env.ID, ID: id, Flags: errorFlags(err), Copy: s.record}
	switch s.record = nil; {
	case err != nil:
	case id != s.request:
		ev.Flags |= model.FlagError
	default:
		state := c.IntentLog().State()
		s.open, s.ioFailed, v.record.err = c, false, nil
		s.blank = isUnfilled(ev.Copy)
		s.common = v.findCommonState(ev.Copy, s.checkpointed)
		ev.Count, ev.Data, ev.Changed = v.head.Extents, state.Marked.Bytes(), state.Changed.Bytes()
		if c.Lost() {
			ev.Flags |= model.FlagLost
		}
	}
	v.node.Step(&ev)
}

// noteOpenResult records why the copy could not be opened, or that it could.
func (v *Volume) noteOpenResult(err error) {
	s := &v.copy
	if s.err == nil {
		s.errSince = time.Now()
	}
	if err != nil && (s.err == nil || s.err.Error() != err.Error()) { // the engine retries every second
		v.env.Failed("open the copy", err)
	}
	s.err = err
}

// closeCopy takes the copy out of use at once. job runs on the opener when no I/O can reach the copy any more, and has to close it.
func (v *Volume) closeCopy(job func(*opener)) {
	drained, orphansReleased, o := v.endIO(), v.store.orphansReleased, v.opener
	if v.copy.open != nil {
		v.scrub.noteClosed(v.copy.open)
	}
	v.copy.open, v.copy.request, v.copy.common = nil, 0, commonState{}
	o.queue.Add(func() {
		<-drained
		<-orphansReleased
		job(o)
	})
}

// opener opens and closes the copy, and attaches the disks. Only jobs on its queue may call its methods or use its second group of fields.
type opener struct {
	queue  *worker.Queue
	store  *Store
	cfg    *Config
	env    *vmenv.Env
	held   *disk.Held
	owner  claim.Owner
	claims *claim.Table
	access *claim.Access
	// saver is that of the Volume.
	saver func(*geometry) *disk.Saver

	baselinePath string
	record       openRecord
	deferred     atomic.Pointer[deferredErase]
	writers      disk.WriterWatch // of the target of a resync while the VM is off

	place    disk.Place
	copy     *disk.Copy        // the open one, even if the loop does not know of it yet, or any more
	journal  *recovery.Journal // of that copy, if it is open as a recovery copy
	examined model.Bitmap      // see disk.Copy.ExamineBeforeWrites
	attached attachment
	paired   pairedRestore
	upToDate bool // this daemon has had the copy open, or has made sure that it is still the pool's

	changesDecided bool // acceptChanges was called since the last opening

	staleFiles  bool // held may have files on a file system that has failed
	staleWrites bool // and writes in those files that belong on the copy
}

func (o *opener) closeStaleFiles() {
	if o.staleFiles {
		o.env.Failed("close the checkpoint journal", o.held.LetGo())
	}
}

// open opens the copy, and replays onto it the checkpoint or the recovery point that was sealed last.
// It returns the copy's record also with an error, if that could be read.
func (o *opener) open(r *role) (*disk.Copy, *model.CopyRecord, error) {
	o.closeStaleFiles()
	c, record, err := o.openRecorded(r)
	if errors.Is(err, unix.EROFS) && o.remount() {
		c, record, err = o.openRecorded(r)
	}
	o.paired = pairedRestore{}
	o.place.Chosen = false
	if o.place.Supersedes = 0; err != nil {
		return nil, record, err
	}
	o.place.Beside, o.changesDecided = false, false // the write-intent log and the record have that now
	o.env.Failed("remove the baseline of the copy", disk.DropBaseline(o.place))
	c.SetSaver(o.saver(&r.geometry))
	o.examined = c.ExamineBeforeWrites(o.examined)
	if err := o.replay(c); errors.Is(err, disk.ErrNewerThanJournal) {
		o.cfg.Node.Log().Warn("the copy counts as stale", "vm", o.env.Name, "reason", err)
		o.env.Failed("close the copy", c.Abandon())
		return o.open(r) // which finds the copy lost
	} else if err != nil {
		if errors.Is(err, recovery.ErrDamaged) {
			err = errors.Join(err, o.markMixed())
		}
		if o.staleWrites {
			o.closeJournal() // the next opening takes them from the journal, as a new daemon would
		}
		return nil, record, errors.Join(err, c.Abandon())
	}
	o.staleWrites = false
	o.env.Failed("move the files of removed disks aside", o.place.SetAsideRemoved())
	o.copy = c
	return c, record, nil
}

// replay completes a copy that has just been opened. It stops at an error, because each step must not overtake the one before.
func (o *opener) replay(c *disk.Copy) error {
	if err := o.held.Replay(c); err != nil {
		return err
	}
	if err := o.held.Settle(c, false); err != nil {
		return err
	}
	return recovery.Replay(o.place, c)
}

// remount checks and remounts the file system of the copies after the kernel has made it read-only. It reports whether that is writable.
func (o *opener) remount() bool {
	o.env.Failed("close the checkpoint journal", o.held.LetGo())
	n := o.cfg.Node
	remounted, err := o.place.Revive()
	if err != nil {
		n.Log().Debug("the file system of the copies stays read-only", "reason", err)
		return false
	}
	if remounted {
		n.Post(func() {
			o.cfg.Events.Say(events.Remounted, "", n.SelfName())
		})
	}
	return true
}

// takeCopy returns the open copy, or nil. The caller has to close it.
func (o *opener) takeCopy() *disk.Copy {
	c := o.copy
	o.writers.Stop()
	if o.journal != nil {
		o.env.Failed("close the recovery journal", o.journal.Close())
	}
	o.copy, o.journal = nil, nil
	return c
}

// close closes the copy in the given way, if it is open.
func (o *opener) close(how func(*disk.Copy) error) {
	if c := o.takeCopy(); c != nil {
		o.env.Failed("close the copy", how(c))
	}
}

// flushAndSave closes a copy and saves its durability counter.
func flushAndSave(c *disk.Copy) error { return errors.Join(c.Close(), c.Remember()) }

// settled returns a way to close the copy that first writes the applied checkpoints to it, so that it needs no journal.
func (o *opener) settled(how func(*disk.Copy) error) func(*disk.Copy) error {
	return func(c *disk.Copy) error { return errors.Join(o.held.Settle(c, true), how(c)) }
}

func (o *opener) closeJournal() { o.env.Failed("close the checkpoint journal", o.held.Close()) }
