package campaign

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/disk/archive"
)

// This file has the backups that operators store in destinations. Each destination is a folder of its name that all hosts share.

// manualInfix is in the name of a backup that no schedule has made.
const manualInfix = "-manual-"

func (w *world) backupPath(destination, file string) string {
	return filepath.Join(w.folder, destination, file)
}

// prepareDestination creates a folder for "destination add".
func (w *world) prepareDestination(name string) (string, error) {
	folder := w.backupPath(filepath.Base(name), "")
	return folder, errors.Join(os.MkdirAll(folder, 0o700), os.WriteFile(filepath.Join(folder, ".holdfast-here"), nil, 0o600))
}

// manualBackups returns the paths of a VM's, the oldest first. destination is a pattern.
func (w *world) manualBackups(destination, vm string) []string {
	paths, _ := filepath.Glob(w.backupPath(destination, vm+"-????????T*"+manualInfix+"*.tar")) // an invalid name has none
	for path, e := range w.incrementalBackups(destination) {
		if e.VM == vm && e.Manual {
			paths = append(paths, path)
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	return paths
}

// newestBackup returns the name of the last one that an operator has stored of a VM.
func (w *world) newestBackup(vm string) (string, error) {
	paths := w.manualBackups("*", vm)
	if len(paths) == 0 {
		return "", errors.New(vm + " has no stored backup")
	}
	return filepath.Base(paths[len(paths)-1]), nil
}

// readBackup returns the disks and the manifest of a backup, and demands that it is complete.
func (w *world) readBackup(path string) (s diskState, manifest archive.Manifest) {
	data, err := w.tarOf(path)
	if err != nil {
		w.violate(RuleStale, "%s is no complete backup: %v", path, err)
		return nil, manifest
	}
	return w.decodeBackup(path, data)
}

// decodeBackup is readBackup for the content of a tar file.
func (w *world) decodeBackup(path string, data []byte) (s diskState, manifest archive.Manifest) {
	backup, err := archive.NewReader(bytes.NewReader(data))
	var disks [][]byte
	if err == nil {
		for _, d := range backup.Manifest.Disks {
			disks = append(disks, make([]byte, d.Size))
		}
		err = backup.Extract(func(disk int, b []byte, at int64) error { copy(disks[disk][at:], b); return nil })
	}
	if err != nil {
		w.violate(RuleStale, "%s is no complete backup: %v", path, err)
		return nil, manifest
	}
	w.checkListedAsLost(path, &backup.Manifest)
	s = diskState{}
	for i, d := range backup.Manifest.Disks {
		s[d.Name] = w.decodeDisk(path, d.Name, disks[i])
	}
	return s, backup.Manifest
}

// effectOfStoredBackup demands a new file with an instant of the VM.
func (w *world) effectOfStoredBackup(op *operation) func() bool {
	destination := op.request.GetStoreBackup().Destination
	before := len(w.manualBackups(destination, op.Vm))
	return func() bool {
		paths := w.manualBackups(destination, op.Vm)
		if len(paths) <= before {
			return false
		}
		path := paths[len(paths)-1]
		s, manifest := w.readBackup(path)
		if manifest.Time.Before(op.began) {
			return false // it is another operation's
		}
		for x := range w.checkListedAsLost(path, &manifest) { // the backup has zeros there, and says so
			s[x.disk][x.slot] = cmp.Or(s[x.disk][x.slot], x)
		}
		w.checkInstant(path, s, op, manifest.Time)
		w.storedBackups = append(w.storedBackups, path)
		return true
	}
}

// checkStoredBackups demands that neither retention nor the removal of a destination has deleted one, or a piece of one.
func (w *world) checkStoredBackups() {
	for _, path := range w.storedBackups {
		if !w.backupExists(path) {
			w.violate(RuleLost, "the backup %s was deleted", path)
		} else if _, err := w.tarOf(path); err != nil {
			w.violate(RuleLost, "the backup %s has lost data: %v", path, err)
		}
	}
}
