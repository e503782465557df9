package volume

import (
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"holdfast/xen/internal/core/node"
)

// keptInterval is how often disputedFolder is listed, because only an operator deletes its files.
const keptInterval = 10 * time.Second

// versionName matches the names from versionPath, and captures the VM. It leaves out those with interruptedSuffix.
var versionName = regexp.MustCompile(`^(.+)-[^-]+-\d+-[0-9a-f]{8}$`)

// keptVersions belongs to the loop.
type keptVersions struct {
	paths    []string
	listedAt time.Time
}

// KeptVersions returns the files with versions of the VM's blocks that an operator has to look at.
func (v *Volume) KeptVersions() []string { return v.kept.paths }

func (v *Volume) pollKeptVersions() {
	if !node.Due(v.kept.listedAt, keptInterval) {
		return
	}
	v.kept.listedAt = time.Now()
	v.monitor.AddOnce("kept versions", func() {
		folder := filepath.Join(v.store.cfg.Folder, disputedFolder)
		entries, _ := os.ReadDir(folder) // most hosts have no such folder
		var paths []string
		for _, entry := range entries {
			if match := versionName.FindStringSubmatch(entry.Name()); match != nil && match[1] == url.PathEscape(v.env.Name) {
				paths = append(paths, filepath.Join(folder, entry.Name()))
			}
		}
		v.node.Post(func() { v.kept.paths = paths })
	})
}
