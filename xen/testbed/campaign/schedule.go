package campaign

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// backupDestination is a folder that all hosts share, and that no fault reaches.
	backupDestination = "nas"
	// backupsKept is the value of backup-keep in all plans.
	backupsKept = 2
	// backupTime is how long a pool without faults may take to store the next backup.
	backupTime = 45 * time.Second
)

// scheduleBackups gives a VM a schedule, which stays on for the episodes that follow.
func scheduleBackups(a *author) {
	a.run("any", "set VM backup-to=%s backup-every=10s backup-keep=%d", backupDestination, backupsKept)
	a.wait(500*time.Millisecond, 12*time.Second)
	pick(a, outage, outage, migrate, stopAndStart, func(a *author) { a.add("wait 21s") })(a)
}

func (w *world) backupFolder() string { return filepath.Join(w.folder, backupDestination) }

// promised is what a backup of a VM has to have if it shows a later instant.
type promised struct {
	at       time.Time
	data     *dataset
	required writes
}

// backupWatch is what the test knows about scheduled backups.
type backupWatch struct {
	promises map[string][]promised // by VM, the oldest first
	seen     map[string]bool       // files
	most     map[string]int        // files at once, by the ID at the end of their names
	newest   map[string]time.Time  // by VM
}

// watchBackups checks the destination once a second from now on.
func (w *world) watchBackups() {
	if w.scheduled != nil {
		return
	}
	w.scheduled = &backupWatch{map[string][]promised{}, map[string]bool{}, map[string]int{}, map[string]time.Time{}}
	w.start(func() {
		for ; w.ctx.Err() == nil; w.sleep(time.Second) {
			w.checkBackups()
			for name, v := range w.vms {
				if d := v.current; len(v.offers) == 0 {
					w.scheduled.promises[name] = append(w.scheduled.promises[name], promised{time.Now(), d, w.owed(d)})
				}
			}
		}
	})
}

// checkBackups checks the files that are new, and that retention has left enough of each VM.
func (w *world) checkBackups() {
	b, count := w.scheduled, map[string]int{}
	paths, _ := filepath.Glob(filepath.Join(w.backupFolder(), "*.tar")) // the pattern is valid
	for _, path := range paths {
		if strings.Contains(path, manualInfix) {
			continue
		}
		count[path[strings.LastIndex(path, "-"):]]++
		if !b.seen[path] {
			b.seen[path] = true
			data, _ := os.ReadFile(path) // or it is no complete backup
			w.checkBackup(path, data)
		}
	}
	pieces := w.incrementalBackups(incrementalDestination)
	for _, path := range slices.Sorted(maps.Keys(pieces)) {
		if e := pieces[path]; !e.Manual {
			count[e.ID]++
			w.checkIncremental(path)
		}
	}
	for id, most := range b.most {
		if count[id] < min(most, backupsKept) {
			w.violate(RuleLost, "%d of %d backups *%s are left", count[id], most, id)
		}
	}
	for id, n := range count {
		b.most[id] = max(b.most[id], n)
	}
}

// checkIncremental checks a new backup, and that an earlier one has kept its pieces.
func (w *world) checkIncremental(path string) {
	data, err := w.tarOf(path)
	switch {
	case !w.backupExists(path): // it was pruned meanwhile
	case err != nil:
		w.violate(RuleLost, "%s cannot be restored: %v", filepath.Base(path), err)
	case !w.scheduled.seen[path]:
		w.scheduled.seen[path] = true
		w.checkBackup(path, data)
	}
}

func (w *world) checkBackup(path string, data []byte) {
	state, manifest := w.decodeBackup(path, data)
	if state == nil {
		return
	}
	v, instant, found := w.vm(manifest.VM), manifest.Time, writes{}
	w.scheduled.newest[v.name] = instant
	w.scan(data, found)
	maps.Copy(found, w.checkListedAsLost(path, &manifest))
	for _, p := range slices.Backward(w.scheduled.promises[v.name]) {
		if !p.at.Before(instant) {
			continue
		}
		d, required, owed := p.data, maps.Clone(p.required), w.owed(p.data)
		required.keepOnly(func(x *write) bool { return owed[x] && !d.removable[x.disk] })
		if lost := required.without(found.history()); len(lost) > 0 && d == v.current && len(v.offers) == 0 {
			w.violate(RuleStale, "%s lacks %s", filepath.Base(path), describe(lost))
		}
		return
	}
}

// demandBackups demands another backup of each VM with a schedule in a pool that is redundant, unless the status says why that fails,
// and the VM is off or has a kept copy that waits for an operator's choice.
func (w *world) demandBackups(s *v1.StatusResponse) {
	since := time.Now()
	for _, v := range s.Vms {
		if damage := v.Backups.GetDamage(); len(damage) > 0 {
			w.violate(RuleUntrue, "%s is said to have damaged backups: %v", v.Name, damage)
		}
		if v.Backups.GetTo() == "" || w.poll(backupTime, func() bool { return w.scheduled.newest[v.Name].After(since) }) {
			continue
		}
		for _, now := range w.status(w.named(s.By)).GetVms() {
			if now.Name == v.Name && (now.State != v1.VM_OFF && len(now.DivergedOn) == 0 || now.Backups.GetFailure() == "") {
				w.violate(RuleStuck, "%s has had no backup for %v without faults: %v", v.Name, backupTime, now.Backups)
			}
		}
	}
}

// isAboutBackup reports whether a to-do is one that explains nothing but a missing backup.
func isAboutBackup(item *v1.ToDo) bool { return strings.HasPrefix(item.Code, "BACKUP_") }
