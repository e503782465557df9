package campaign

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"time"

	"holdfast/xen/disk/repository"
)

// This file has the plans with incremental backups. The path of such a backup is that of its destination, and then its name.

const (
	// FirstIncrementalSeed is the first whose plan may have them.
	FirstIncrementalSeed = 1201
	// incrementalDestination is like backupDestination, and gets the scheduled ones.
	incrementalDestination = "archive"
	recoveryKey            = "AGE-SECRET-KEY-1YF2YCZGJ39XDE356P7YJD2J6YSDH4RKC2K4NDDKN35EHX5EYWCJSMXKUYU"
)

func hasIncremental(seed uint64) bool { return seed >= FirstIncrementalSeed && seed%3 == 1 }

// scheduleIncremental draws no random number. The schedule lasts through the plan's episodes, and vault becomes incremental too.
func (a *author) scheduleIncremental() {
	a.add("any$ backup-key add pool.key\nwait 100ms\nany$ destination add %[1]s %[1]s.folder\nwait 100ms", incrementalDestination)
	a.add("any$ set %s backup-to=%s backup-every=10s backup-keep=%d", a.vms[0], incrementalDestination, backupsKept)
}

// backUpChanges makes backups in a row, each of which builds on whatever the faults have left of the one before.
func backUpChanges(a *author) {
	for range 3 {
		a.runBusy(takeTime/2, "backup VM --to %s", incrementalDestination)
		a.wait(10*time.Millisecond, time.Second)
		pick(a, outage, migrate, stopAndStart, grow, func(*author) {})(a)
	}
	a.add("any$ backup VM --to %s", incrementalDestination)
	a.runBusy(revertTime, "restore VM VM.backup --from %s --confirm VM", incrementalDestination)
}

func (w *world) keyFile() (string, error) {
	path := filepath.Join(w.folder, "pool.key")
	return path, os.WriteFile(path, []byte(recoveryKey), 0o600)
}

func withRepository(folder string, use func(*repository.Repository) error) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	key, err := repository.ParseKey(recoveryKey)
	if err != nil {
		return err
	}
	return use(&repository.Repository{Store: &repository.Folder{Root: root}, Keys: []repository.Key{key}})
}

// incrementalBackups returns those in some destinations by their paths. destination is a pattern.
func (w *world) incrementalBackups(destination string) map[string]repository.Entry {
	found := map[string]repository.Entry{}
	indexes, _ := filepath.Glob(w.backupPath(destination, "holdfast/backups")) // an invalid name has none
	for _, path := range indexes {
		folder := filepath.Dir(filepath.Dir(path))
		_ = withRepository(folder, func(r *repository.Repository) error { // the checks miss what is not listed
			entries, err := r.List(context.Background())
			for _, e := range entries {
				found[filepath.Join(folder, e.Name())] = e
			}
			return err
		})
	}
	return found
}

// backupExists reports whether a backup of either format is listed.
func (w *world) backupExists(path string) bool {
	_, listed := w.incrementalBackups(filepath.Base(filepath.Dir(path)))[path]
	return listed || exists(path)
}

// tarOf returns a backup of either format as a tar file.
func (w *world) tarOf(path string) ([]byte, error) {
	if !repository.IsName(filepath.Base(path)) {
		return os.ReadFile(path)
	}
	var file bytes.Buffer
	err := withRepository(filepath.Dir(path), func(r *repository.Repository) error {
		b, err := r.Open(context.Background(), filepath.Base(path))
		if err != nil {
			return err
		}
		return b.Export(context.Background(), &file)
	})
	return file.Bytes(), err
}
