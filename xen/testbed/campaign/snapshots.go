package campaign

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	v1 "holdfast/xen/api/holdfast/v1"
)

// This file follows the files of snapshots. It reads them as xen/FORMATS.md describes them, without the daemon's code.

// snapshot is what the test knows about one, from the moment at which its folder first got its final name.
type snapshot struct {
	snapshotFiles
	folder     string     // its name on every host
	op         *operation // has made it
	seen       time.Time
	hosts      map[*machine]bool // those that ever had it
	storedSums [][]byte          // the checksums with which each has stored it

	promised  bool         // the pool has listed it
	confirmed bool         // a guest has answered since, so no failover can take it back any more
	destroyed bool         // with the last disk that had it
	mayExpire time.Time    // by the operator's rule; zero: never
	rotted    []*write     // have gone bad on some host
	deletions []*operation // that have named it
}

// snapshotFiles is the content of a snapshot's folder.
type snapshotFiles struct {
	ID, VM, Name  string
	Time, Expires time.Time
	Running       bool
	Disks         []struct{ Name string }

	state      diskState
	digests    map[string]uint64 // of the manifest and each disk
	sums       []byte            // of all disks; hosts may differ in how many of them they know
	actualSums []byte            // those of the data
}

// keepsSums reports whether each checksum is as it was earlier, or was unknown and has become that of its block.
func (f snapshotFiles) keepsSums(earlier []byte) bool {
	if len(f.sums) != len(earlier) || len(f.sums) != len(f.actualSums) {
		return false
	}
	for at := 0; at < len(f.sums); at += 4 {
		was, is := binary.LittleEndian.Uint32(earlier[at:]), binary.LittleEndian.Uint32(f.sums[at:])
		completed := was == 0 && is == binary.LittleEndian.Uint32(f.actualSums[at:])
		if is != was && !completed {
			return false
		}
	}
	return true
}

func (s *snapshot) String() string { return "the snapshot " + s.Name + " of " + s.VM }

func (s *snapshot) pathOn(m *machine) string { return filepath.Join(m.storage.Snapshots(), s.folder) }

func (s *snapshot) isOn(m *machine) bool { return exists(s.pathOn(m)) }

// mayBeGone reports whether a command or its expiry allows hosts to remove it.
func (s *snapshot) mayBeGone() bool {
	accepted := func(op *operation) bool { return op.State != v1.Operation_REFUSED }
	return slices.ContainsFunc(s.deletions, accepted) || !s.mayExpire.IsZero() && !time.Now().Before(s.mayExpire)
}

func (w *world) findSnapshot(id string) *snapshot {
	if i := slices.IndexFunc(w.snapshots, func(s *snapshot) bool { return s.ID == id }); i >= 0 {
		return w.snapshots[i]
	}
	return nil
}

// snapshotOf returns the snapshot that an operation has made, or nil.
func (w *world) snapshotOf(op *operation) *snapshot {
	if i := slices.IndexFunc(w.snapshots, func(s *snapshot) bool { return s.op == op }); i >= 0 {
		return w.snapshots[i]
	}
	return nil
}

// snapshotsNamed returns those that a command may mean. Without a name, they are all of the VM's.
func (w *world) snapshotsNamed(vm, name string) []*snapshot {
	return slices.DeleteFunc(slices.Clone(w.snapshots), func(s *snapshot) bool {
		return s.VM != vm || name != "" && s.Name != name && s.ID != name
	})
}

func (w *world) readSnapshot(folder string, read func(path string) ([]byte, error)) (f snapshotFiles, err error) {
	const manifest = "manifest.json"
	text, err := os.ReadFile(filepath.Join(folder, manifest))
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return f, err
	}
	f.state, f.digests = diskState{}, map[string]uint64{manifest: xxhash.Sum64(text)}
	for _, d := range f.Disks {
		data, err := read(filepath.Join(folder, d.Name+".raw"))
		if err != nil {
			return f, err
		}
		sums, err := read(filepath.Join(folder, d.Name+".sums"))
		if err != nil {
			return f, err
		}
		f.sums = append(f.sums, sums...)
		for block := range slices.Chunk(data, blockSize) {
			f.actualSums = binary.LittleEndian.AppendUint32(f.actualSums, max(1, crc32.Checksum(block, crc32.MakeTable(crc32.Castagnoli))))
		}
		f.state[d.Name], f.digests[d.Name] = w.decodeDisk(folder, d.Name, data), xxhash.Sum64(data)
	}
	return f, nil
}

// noteRename is told of each rename of a daemon's. It takes the mutex.
func (m *machine) noteRename(_, to string) {
	m.w.locked(func() {
		switch {
		case filepath.Dir(to) != m.storage.Snapshots():
		case strings.HasSuffix(to, ".partial"):
			m.w.checkSnapshotsExist()
		case exists(to): // or else the power was cut meanwhile
			m.w.noteSnapshot(m, to)
		}
	})
}

// noteSnapshot checks a folder that has just become visible. Only what is durable counts, since the power may fail at once.
func (w *world) noteSnapshot(m *machine, path string) {
	files, err := w.readSnapshot(path, m.storage.Durable)
	if err != nil {
		w.violate(RuleLost, "%s is not complete: %v", path, err)
		return
	}
	s := w.findSnapshot(files.ID)
	if s == nil {
		s = &snapshot{snapshotFiles: files, folder: filepath.Base(path), seen: time.Now(), hosts: map[*machine]bool{}}
		w.addSnapshot(s, m)
	} else if w.wroteSince(s.VM, s.seen) {
		w.mark(markWriteDuringTransfer)
	}
	w.say("%s has %v, up to %v", m.label, s, files.state.newest())
	if !maps.Equal(files.digests, s.digests) {
		w.violate(RuleStale, "%v differs on %s from the one that was taken", s, m.label)
	}
	s.hosts[m], s.destroyed = true, false
	s.storedSums = append(s.storedSums, files.sums)
}

// asksFor reports whether a snapshot may be the work of an operation.
func (op *operation) asksFor(s *snapshot) bool {
	if op.Vm != s.VM || op.began.After(s.Time) {
		return false
	}
	takes, keepsPresent := op.request.GetTakeSnapshot(), strings.HasPrefix(s.Name, "before-")
	if takes != nil {
		return takes.Name == s.Name || takes.Name == "" && !keepsPresent
	}
	return keepsPresent && op.keepsPresent()
}

// awaitSnapshot returns at the moment at which a host has taken the next one.
func (w *world) awaitSnapshot() error {
	for before := len(w.snapshots); len(w.snapshots) == before; w.changed.Wait() {
		if len(w.commands) == 0 {
			return errors.New("no command has taken one")
		}
	}
	return nil
}

// addSnapshot checks a snapshot that a host has just taken.
func (w *world) addSnapshot(s *snapshot, m *machine) {
	for _, op := range w.operations {
		if op.owner == m && op.asksFor(s) && w.snapshotOf(op) == nil && (s.op == nil || !s.op.running()) {
			s.op = op
		}
	}
	if s.op == nil {
		w.violate(RuleUntrue, "no operation of %s has asked for %v", m.label, s)
		return
	}
	w.snapshots = append(w.snapshots, s)
	w.changed.Broadcast()
	lifetime := w.vm(s.VM).snapshotExpiry
	if takes := s.op.request.GetTakeSnapshot(); takes != nil && takes.ExpireSeconds != nil {
		lifetime = time.Duration(*takes.ExpireSeconds) * time.Second
		if (lifetime == 0) != s.Expires.IsZero() || s.Expires.After(time.Now().Add(lifetime)) {
			w.violate(RuleUntrue, "%v was to last %v, but expires at %v", s, lifetime, s.Expires)
		}
	}
	if lifetime > 0 {
		s.mayExpire = s.Time.Add(lifetime)
	}
	w.checkInstant(s.String(), s.state, s.op, s.Time)
	w.markSnapshot(s)
}

// checkSnapshots demands that no snapshot has changed or disappeared. No daemon must be at work.
func (w *world) checkSnapshots() {
	w.checkSnapshotsExist()
	for _, s := range w.snapshots {
		for _, m := range w.machines {
			if !s.isOn(m) {
				continue
			}
			if now, err := w.readSnapshot(s.pathOn(m), os.ReadFile); err != nil {
				w.violate(RuleLost, "%v has lost a file: %v", s, err)
			} else if !maps.Equal(now.digests, s.digests) || !slices.ContainsFunc(s.storedSums, now.keepsSums) {
				w.violate(RuleLost, "%v has changed on %s", s, m.label)
			}
		}
	}
}

func (w *world) checkSnapshotsExist() {
	for _, s := range w.snapshots {
		if s.promised && !s.destroyed && !s.mayBeGone() && !slices.ContainsFunc(w.machines, s.isOn) {
			w.violate(RuleLost, "no host has %v, which was not deleted and has not expired", s)
		}
	}
}

// noteDestroyedSnapshots follows a step that has destroyed files.
func (w *world) noteDestroyedSnapshots() {
	for _, s := range w.snapshots {
		s.destroyed = !slices.ContainsFunc(w.machines, s.isOn)
	}
}

// checkNotTakenBack demands that the first guest to answer after a snapshot has all writes in it, acknowledged or not.
func (w *world) checkNotTakenBack(g *guest, began time.Time) {
	for _, s := range w.snapshots {
		if s.confirmed || s.op.data != g.data || !began.After(s.seen) {
			continue
		}
		s.confirmed = true
		if s.op.overrides != w.overrides || len(g.data.prompts) > 0 || !g.data.rewound.Before(s.op.began) {
			continue // an operator may have given them up
		}
		owed := s.state.writes()
		owed.keepOnly(func(x *write) bool { return x.isByGuest() && g.disk(x.disk) != nil })
		unflushedSince := s.op.began
		newest := s.state.newest()
		_, acknowledged := s.op.owed[newest]
		if !s.Running && newest != nil && !acknowledged && newest.by == g.String() { // a power cut here may have interrupted it
			unflushedSince = w.began.Add(newest.at)
		}
		if g.m.powerLostAt.After(unflushedSince) || w.result.Faults > s.op.faults+1 {
			delete(owed, newest) // the guest may not have flushed it, so it need only survive a failover
		}
		if lacks := owed.without(g.view().history()); len(lacks) > 0 {
			w.violate(RuleStale, "%v has %s, but %s continues without that", s, describe(lacks), g)
		}
	}
}
