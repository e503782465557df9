package campaign

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	intentlog "holdfast/xen/disk/intentlog"
)

const (
	// detectionTime is how long after a fault a member may still say REDUNDANT: twice the time after which it suspects a silent host.
	detectionTime = 4 * time.Second
	// claimTime is how long a probe waits for a member to say REDUNDANT.
	claimTime = 6 * time.Second
	// recoveryTime is how long a VM may take to answer again after a probe.
	recoveryTime = time.Minute
	// A pool has convergeTime to become redundant after the faults. If no to-do says why it is not, it has stuckTime more.
	convergeTime, stuckTime = 12 * time.Second, 3 * time.Minute
)

// quiesce returns when all other goroutines wait, so that no file changes until the mutex is released.
func (w *world) quiesce() {
	for w.quiescing { // package synctest allows one caller at a time
		w.changed.Wait()
	}
	w.quiescing = true
	w.unlocked(synctest.Wait)
	w.quiescing = false
	w.changed.Broadcast()
}

// isBelow reports whether a path is a folder, or is in it.
func isBelow(path, folder string) bool { return strings.HasPrefix(path+"/", folder+"/") }

// isData reports whether a file holds a disk, and not metadata or a journal.
func (m *machine) isData(path string) bool {
	name := filepath.Base(path)
	isVolume := m.volumes[path] != "" || filepath.Base(filepath.Dir(path)) == volumesFolder
	return isVolume || strings.HasPrefix(name, "data") || strings.HasPrefix(name, "xvd")
}

// walk visits a machine's files, apart from its snapshots and the image of its system disk.
func (m *machine) walk(visit func(path string) error) {
	err := filepath.WalkDir(m.folder, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case path == m.storage.Saved(), path == m.storage.Snapshots():
			return fs.SkipDir
		case err == nil && entry.Type().IsRegular():
			return visit(path)
		}
		return err
	})
	if err != nil {
		m.w.violate(RuleCrash, "read the disks of %s: %v", m.label, err)
	}
}

// onDisks returns the history of the writes in some files of some machines.
func (w *world) onDisks(machines []*machine, read func(m *machine, path string) ([]byte, error)) writes {
	found := writes{}
	for _, m := range machines {
		m.walk(func(path string) error {
			data, err := read(m, path)
			w.scan(data, found)
			return err
		})
	}
	return found.history()
}

// liveJournals reads the files of the copies that are in sync. Only their journals are certain to be replayed. That of a host which has
// been off since a brain may have split is judged when the host has had the chance to replay it.
func liveJournals(m *machine, path string) ([]byte, error) {
	name := filepath.Base(filepath.Dir(path))
	yetToReturn := m.off && m.w.overrides != m.w.settledOverrides
	if !m.w.configs[name].InSync.Has(m.number()) && !yetToReturn {
		return nil, nil
	}
	return os.ReadFile(path)
}

func dataFiles(m *machine, path string) ([]byte, error) {
	if !m.isData(path) {
		return nil, nil
	}
	return os.ReadFile(path)
}

// allFiles reads any file, and unpacks the archives of saved blocks.
func allFiles(_ *machine, path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil || !strings.HasSuffix(path, ".tar.gz") {
		return data, err
	}
	archive, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(archive)
}

func durableData(m *machine, path string) ([]byte, error) {
	if !m.isData(path) {
		return nil, nil
	}
	return m.storage.Durable(path)
}

// checkDisks demands that every flushed write, or one that replaced it, is on some disk. What is lost stays lost, so it is enough to look
// before the pool is released from a promise, and at the end. It also runs when faults end, so that a failure is near its cause.
func (w *world) checkDisks() {
	w.quiesce()
	w.checkForeignFiles()
	w.checkSnapshots()
	w.checkStoredBackups()
	w.checkRotted()
	wanted := writes{}
	for _, d := range w.datasets {
		for x := range w.unsaved(d, d.kept) {
			if !x.destroyed && !d.temporary {
				wanted[x] = true
			}
		}
	}
	found := w.onDisks(w.machines, dataFiles)
	maps.Copy(found, w.onSharedStorage())
	if len(wanted.without(found)) > 0 {
		maps.Copy(found, w.onDisks(w.machines, liveJournals))
		maps.Copy(found, w.savedUnrecorded(""))
	}
	if lost := wanted.without(found); len(lost) > 0 {
		w.violate(RuleLost, "no disk has %s", describe(lost))
	}
}

// destroy destroys a machine's file or folder, and releases the pool from keeping what was there and is then durable nowhere.
func (w *world) destroy(m *machine, target string, do func() error) error {
	w.checkDisks()
	had := w.onDisks([]*machine{m}, func(m *machine, path string) ([]byte, error) {
		if !isBelow(path, target) {
			return nil, nil
		}
		return allFiles(m, path)
	})
	w.giveUpOldCopiesIn(m, target)
	err := do()
	w.noteDestroyedSnapshots()
	w.quiesce()
	left := w.onDisks(w.machines, durableData)
	for x := range had {
		x.destroyed = x.destroyed || !left[x] || w.isOnlyOnResyncTarget(x, m)
	}
	w.undoFatalRot()
	return err
}

// isOnlyOnResyncTarget reports whether a write was acknowledged on one machine alone, and is now only where an unfinished resync has
// brought it. The pool has never counted on that copy, and begins the resync anew.
func (w *world) isOnlyOnResyncTarget(x *write, source *machine) bool {
	if !x.isByGuest() {
		return false
	}
	c := w.configs[x.vm.name]
	if c.InSync != model.Nodes(source.number()) || x.at <= x.vm.reconfigured.Sub(w.began) {
		return false
	}
	isTarget := func(m *machine) bool {
		return m.number() == c.Homes.Other(source.number()) && m.hasPartialCopy(x.vm.name)
	}
	return !w.onDisks(slices.DeleteFunc(slices.Clone(w.machines), isTarget), durableData)[x]
}

// hasPartialCopy reports whether the newest durable record of a machine's copy says that a resync is incomplete.
func (m *machine) hasPartialCopy(vm string) bool {
	type record struct {
		Serial  uint64
		Partial bool
	}
	var newest record
	slots, _ := m.storage.Durable(filepath.Join(m.storage.Copies(), vm, "record")) // without the file, there is no such copy
	for slot := range slices.Chunk(slots, intentlog.HeadBytes) {
		var r record
		if intentlog.DecodeHead(slot, "holdfast record 1\n", &r) == nil && r.Serial > newest.Serial {
			newest = r
		}
	}
	return newest.Partial
}

// status returns what a machine's daemon says, or nil.
func (w *world) status(m *machine) (s *v1.StatusResponse) {
	if m == nil || !m.serving() {
		return nil
	}
	p := m.process
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
	defer cancel()
	w.unlocked(func() { s, _ = p.daemon.Operators().Status(ctx) }) // a member that does not answer claims nothing
	w.checkNamedHosts(s)
	return s
}

// converge ends all faults, and demands that the pool becomes redundant with all its guests answering, or that status says what to do.
func (w *world) converge() {
	w.finishCommands()
	w.say("all faults end")
	w.heal()
	var (
		healed     = time.Now()
		last       *v1.StatusResponse
		rule, text string
	)
	// explained asks the members until one that has quorum does not say REDUNDANT. last is a status that does not, if there is one.
	explained := func() bool {
		w.turn++
		last = nil
		for i := range w.machines {
			if m := w.machines[(i+w.turn)%len(w.machines)]; w.belongs(m) {
				s := w.status(m)
				if last == nil || last.Redundant {
					last = s
				}
				if rule, text = w.unexplained(s, healed); rule != "" || !s.Redundant && s.Majority {
					break
				}
			}
		}
		return rule == ""
	}
	w.sleep(3 * writeInterval)
	if !w.poll(convergeTime, func() bool { return explained() && last.GetRedundant() }) && rule != "" && !w.poll(stuckTime, explained) {
		w.showStatus(w.machines...)
		w.violate(rule, "%v after the faults ended, %s", convergeTime+stuckTime, text)
		return
	}
	if !last.GetRedundant() {
		w.showStatus(w.named(last.GetBy()))
		return
	}
	w.demandEqualCopies(last)
	w.demandBackups(last)
	// A plan must not pass because its probes were skipped, or because a VM could not be started.
	if w.result.Done["probe"]+w.result.Done["probe-now"] == 0 || slices.ContainsFunc(last.Vms, func(v *v1.VM) bool { return v.State == v1.VM_OFF }) {
		if err := w.probe(w.next(func(m *machine) bool { return !m.witness })); err != nil {
			w.say("skipped the last probe: %v", err)
		}
	}
}

// showStatus puts what some members say into the trace.
func (w *world) showStatus(machines ...*machine) {
	for _, m := range machines {
		if s := w.status(m); s != nil {
			w.say("status of %s: %s", m.label, s.Summary)
			for _, v := range s.Vms {
				w.say("  %s %s on %s+%s: %v %s", v.Name, v.Level, v.RunsOn, v.OtherCopy, v.State, v.Note)
			}
			for _, todo := range s.ToDo {
				w.say("  to do: %s", todo)
			}
		}
	}
}
