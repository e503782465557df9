package compat

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// storeSnapshots leaves db with the snapshot first, the one that a revert to it has kept, and a disconnected clone. While b was off,
// the snapshot deleted was deleted, and late was taken.
func (p *pool) storeSnapshots() {
	p.a.succeeds("config db --add-nic bridge=xenbr0 --restart --when-ready")
	p.awaitRedundant(1)
	p.a.succeeds("snapshot take db first --note before-patch --expire 7d --when-ready")
	p.a.write("db.disk", diskBlocks, storedWrites)
	p.a.succeeds("snapshot revert db first --confirm db --when-ready")
	p.awaitRedundant(1)
	p.a.succeeds("clone db db-test --snapshot first --disconnected --when-ready")
	p.a.succeeds("stop db-test --when-ready")
	p.a.succeeds("snapshot take db deleted --when-ready")
	p.b.kill()
	p.a.awaitVMs(v1.VM_ONE_COPY, "db")
	p.a.write("db.disk", diskBlocks, 2*diskBlocks)
	p.a.succeeds("snapshot delete db deleted --confirm db --when-ready")
	p.a.succeeds("snapshot take db late --when-ready")
}

// openSnapshots: b catches up, and each snapshot and the clone have their data.
func (p *pool) openSnapshots() {
	t := p.t
	cloneConfig := p.a.takeFile("db-test" + bootedSuffix)
	p.rewindClocks()
	p.start()
	p.requireData("db", 2*diskBlocks)
	var snapshots []*v1.VMSnapshot
	p.a.await("b to have the snapshots of a, and no other", func(s *v1.StatusResponse) bool {
		snapshots = findVM(s, "db").GetSnapshots()
		folders, err := os.ReadDir(filepath.Join(p.b.state, "disks", ".snapshots"))
		require.NoError(t, err)
		return len(folders) == 3 && !slices.ContainsFunc(snapshots, func(s *v1.VMSnapshot) bool { return len(s.Hosts) != 2 })
	})
	require.Len(t, snapshots, 3)
	first, kept := snapshots[0], snapshots[1]
	require.Equal(t, "before-patch", first.Note)
	require.WithinDuration(t, first.Time.AsTime().Add(7*24*time.Hour), first.Expires.AsTime(), timeout)

	p.a.succeeds("start db-test --when-ready")
	require.Equal(t, cloneConfig, p.a.readFile("db-test"+bootedSuffix))
	require.Contains(t, cloneConfig, "hf-disconnected")
	data := make([]byte, blockBytes)
	require.NoError(t, p.a.dial("db-test.disk").Read(0, data))
	require.Equal(t, block("db.disk", 0), data)

	revert := func(snapshot string, writes int) {
		p.a.succeeds("snapshot revert db " + snapshot + " --discard-present --confirm db --when-ready")
		p.requireData("db", writes)
	}
	revert("first", diskBlocks)
	p.a.succeeds("migrate db --when-ready") // so that the files of b are read too
	revert(kept.Name, storedWrites)
	revert("late", 2*diskBlocks)
}

// These are in a host's state folder.
const (
	nasFolder  = backupRoot + "/nas"
	prunedFile = scriptFolder + "/pruned" // has the variables that the script prune got
)

// storeDestinations leaves a manual backup of db in the pool-wide destination nas, and a later, scheduled one that scripts have stored.
// b is off, so that db boots on the host that has those files.
func (p *pool) storeDestinations() {
	for _, m := range []*process{p.a, p.b} {
		m.writeFile(nasFolder+"/.holdfast-here", nil)
		require.NoError(p.t, os.Mkdir(filepath.Join(m.state, scriptFolder), 0o700))
	}
	p.a.succeeds("destination add nas --when-ready " + filepath.Join(workDir, nasFolder))
	p.a.succeeds("backup db --to nas")
	p.a.write("db.disk", diskBlocks, storedWrites)
	p.a.succeeds("set db backup-every=7d backup-at=03:30 backup-keep=4 --when-ready backup-to=" + scriptFolder)
	p.a.awaitBackup("db", scriptFolder)
	p.a.awaitFile(prunedFile)
	p.b.kill()
	p.a.awaitRunning(v1.VM_ONE_COPY)
}

// openDestinations: both backups can be restored, and both destinations take new ones. The scripts get the same variables as before,
// or they would not find their earlier backups.
func (p *pool) openDestinations() {
	t := p.t
	variables := p.a.takeFile(prunedFile)
	manual := filepath.Base(p.a.onlyFile(nasFolder + "/*.tar"))
	p.a.writeFile("scheduled.tar", []byte(p.a.takeFile(p.a.onlyFile(scriptFolder+"/*.tar"))))
	p.start()
	p.requireData("db", storedWrites)
	schedule := p.a.awaitBackup("db", scriptFolder)
	require.Equal(t, 7*24*time.Hour, time.Duration(schedule.EverySeconds)*time.Second)
	require.Equal(t, "03:30", schedule.At)

	p.w.awaitOutput("backups", manual)
	p.a.succeeds("restore db " + manual + " --from nas --confirm db")
	p.requireData("db", diskBlocks)
	p.a.succeeds("stop db --when-ready")
	p.a.succeeds("restore db --confirm db " + filepath.Join(p.a.state, "scheduled.tar"))
	p.requireData("db", storedWrites)

	for _, destination := range []string{"nas", scriptFolder} {
		p.a.succeeds("set db --when-ready backup-to=" + destination)
		p.a.awaitBackup("db", destination)
	}
	p.a.awaitFile(prunedFile)
	require.Equal(t, variables, p.a.readFile(prunedFile))
}

// awaitBackup waits until a VM's last backup is a verified one in a destination, and no other is due.
func (m *process) awaitBackup(vm, destination string) (schedule *v1.Backups) {
	m.t.Helper()
	m.await("a backup in "+destination, func(s *v1.StatusResponse) bool {
		schedule = findVM(s, vm).GetBackups()
		return schedule.GetLast().GetTo() == destination && schedule.Last.Verified && schedule.Next != nil
	})
	return schedule
}

// onlyFile returns the one name below the member's state folder that matches a pattern.
func (m *process) onlyFile(pattern string) string {
	m.t.Helper()
	names, err := fs.Glob(os.DirFS(m.state), pattern)
	require.NoError(m.t, err)
	require.Len(m.t, names, 1, pattern)
	return names[0]
}

// storeRecoverySite leaves db running on c, where its bridge has another name, after the loss of all other members.
func (p *pool) storeRecoverySite() {
	p.a.succeeds("config db --add-nic bridge=xenbr0 --restart --when-ready")
	p.a.succeeds("recovery add db --on c --bridge xenbr0=br1 --when-ready")
	p.awaitRecoveryCopy()
	for _, m := range []*process{p.w, p.b, p.a} {
		m.kill()
	}
	p.c.awaitSilence("a", "b", "w")
	p.c.succeeds("declare-dead a --confirm a --when-ready")
	p.c.succeeds("recovery start db --confirm db --when-ready")
	p.c.write("db.disk", diskBlocks, storedWrites)
}

// openRecoverySite: db boots on the bridge of c, and fails back to that of a with what it has written meanwhile.
func (p *pool) openRecoverySite() {
	const booted = "db" + bootedSuffix
	atHome, atRecoverySite := p.a.takeFile(booted), p.c.takeFile(booted)
	require.Contains(p.t, atRecoverySite, "bridge=br1")
	p.c.start()
	p.c.awaitRunning(v1.VM_ONE_COPY)
	p.c.verify("db.disk", storedWrites, diskBlocks)
	require.Equal(p.t, atRecoverySite, p.c.readFile(booted))
	for _, m := range []*process{p.w, p.a, p.b} { // two of them together would have quorum with the replaced log
		m.start()
		m.await("the log of c", func(s *v1.StatusResponse) bool { return s.Majority && findVM(s, "db").GetRunsOn() == "c" })
	}
	p.c.succeeds("fail-back db --when-ready")
	p.requireData("db", storedWrites)
	require.Equal(p.t, atHome, p.a.readFile(booted))
}
