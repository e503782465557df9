package volume

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
)

// keptInterval is how often disputedFolder is listed, because only an operator deletes its files.
const keptInterval = 10 * time.Second

// versionName matches the names in disputedFolder, and captures the VM and the suffix of a file that needs no operator.
var versionName = regexp.MustCompile(`^(.+)-[^-]+-\d+-[0-9a-f]{8}(\.[a-z.]+)?$`)

// savedVersions returns the files in disputedFolder that have a VM's name. It must not be called in the loop.
func (s *Store) savedVersions(vm string) (paths []string) {
	folder := filepath.Join(s.cfg.Folder, disputedFolder)
	entries, _ := os.ReadDir(folder) // most hosts have no such folder
	for _, entry := range entries {
		if match := versionName.FindStringSubmatch(entry.Name()); match != nil && match[1] == url.PathEscape(vm) {
			paths = append(paths, filepath.Join(folder, entry.Name()))
		}
	}
	return paths
}

func needsNoOperator(path string) bool { return versionName.FindStringSubmatch(path)[2] != "" }

// keptVersions belongs to the loop.
type keptVersions struct {
	paths    []string
	listedAt time.Time

	unsaved error // why a repair, a resync or a replay waits to save versions, or nil
	saidAt  map[*events.Kind]time.Time
}

// isEventDue reports whether savedEventInterval has passed since it last said so for a kind of event.
func (k *keptVersions) isEventDue(kind *events.Kind) bool {
	if time.Since(k.saidAt[kind]) < savedEventInterval {
		return false
	}
	if k.saidAt == nil {
		k.saidAt = map[*events.Kind]time.Time{}
	}
	k.saidAt[kind] = time.Now()
	return true
}

// KeptVersions returns the files with versions of the VM's blocks that an operator has to look at.
func (v *Volume) KeptVersions() []string { return v.kept.paths }

// UnsavedVersions returns why a repair, a resync or a replay cannot save the blocks that it would overwrite, or nil if none waits for that.
func (v *Volume) UnsavedVersions() error { return v.kept.unsaved }

// needsOverwrite reports whether the copy has bad blocks or a journal that waits for its replay, or some copy of the VM is out of date.
func (v *Volume) needsOverwrite() bool {
	c := v.env.Config()
	return len(v.scrub.bad) > 0 || errors.Is(v.copy.err, errUnsaved) || c.InSync != c.Homes || !c.Homes.Has(v.node.Self())
}

func (v *Volume) pollKeptVersions() {
	if !node.Due(v.kept.listedAt, keptInterval) {
		return
	}
	v.kept.listedAt = time.Now()
	if !v.needsOverwrite() {
		v.kept.unsaved = nil
	}
	v.monitor.AddOnce("kept versions", func() {
		paths := slices.DeleteFunc(v.store.savedVersions(v.env.Name), needsNoOperator)
		v.node.Post(func() { v.kept.paths = paths })
	})
}
