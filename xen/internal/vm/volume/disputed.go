package volume

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/internal/core/events"
)

// disputedFolder, in the folder for copies, has the data that a scrub or a resync has given up without proof that it was wrong.
const disputedFolder = ".differing"

// interruptedSuffix ends the name of such a file that a power cut explains. It gets no to-do.
const interruptedSuffix = ".interrupted"

// keepingDisputed returns an operation that saves such data before it overwrites an extent of a copy that is in sync (R11). If it
// cannot, both copies keep their versions until the next scrub. It does not fail then, because a resync would follow.
func (v *Volume) keepingDisputed(extent uint32, content []byte, overwrite func(*disk.Copy) error) func(*disk.Copy) error {
	g := v.geometry
	return func(c *disk.Copy) error {
		data, at := c.Disputed(extent, content)
		if data == nil {
			return overwrite(c)
		}
		where, path, err := v.saveVersion(&g, disk.Version{At: at, Data: data})
		if err != nil {
			v.node.Soon(func() { v.env.Say(events.VersionsStay, where, events.Reason(err)) })
			return nil
		}
		v.node.Soon(func() { v.env.Say(events.VersionKept, where, path) })
		return overwrite(c)
	}
}

// saveUnproven saves this copy's version of the blocks that another copy has lost with their checksums. It may be outdated, so
// only an operator can give it to the guest. If it cannot be saved, the VM still gets its second copy: the blocks are only listed as bad,
// and keep their bytes. No move deletes this copy while its successors list them too.
func (v *Volume) saveUnproven(g *geometry, versions []disk.Version) {
	for _, version := range versions {
		if where, path, err := v.saveVersion(g, version); err != nil {
			v.node.Soon(func() { v.env.Say(events.UnprovenStays, where, events.Reason(err)) })
		} else {
			v.node.Soon(func() { v.env.Say(events.UnprovenKept, where, path) })
		}
	}
}

// saveVersion saves data in disputedFolder, and describes its position for an event.
func (v *Volume) saveVersion(g *geometry, version disk.Version) (where, path string, err error) {
	path = v.versionPath(g, version)
	return g.describe(version.At), path, v.store.saveDisputed(path, version.Data)
}

// saveWithoutToDo is saveVersion for data that needs no operator, which a suffix marks. Several versions go into one tar archive, because
// each file takes flushes. The caller has to wait after an error, so that raises a to-do.
func (v *Volume) saveWithoutToDo(g *geometry, versions []disk.Version, suffix string) (where, path string, err error) {
	content := versions[0]
	if len(versions) > 1 {
		if content.Data, err = v.archiveVersions(g, versions, suffix); err != nil {
			return "", "", err
		}
		suffix += ".tar"
	}
	if path = v.versionPath(g, content) + suffix; !exists(path) {
		err = v.store.saveDisputed(path, content.Data)
	}
	v.noteSaving(err)
	return g.describe(content.At), path, err
}

// archiveVersions returns a tar archive with the file that each version would have on its own.
func (v *Volume) archiveVersions(g *geometry, versions []disk.Version, suffix string) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, version := range versions {
		name := filepath.Base(v.versionPath(g, version)) + suffix
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(version.Data))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(version.Data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}

func (g *geometry) describe(at int64) string {
	name, offset := g.locate(at)
	return fmt.Sprintf("byte %d of %s", offset, name)
}

func (v *Volume) versionPath(g *geometry, version disk.Version) string {
	name, offset := g.locate(version.At)
	file := fmt.Sprintf("%s-%s-%d-%08x", v.env.Name, name, offset, sums.Of(version.Data))
	return filepath.Join(v.store.cfg.Folder, disputedFolder, url.PathEscape(file))
}

// locate returns the guest's disk that has a byte of the copy, and the offset on it.
func (g *geometry) locate(at int64) (name string, offset int64) {
	for _, p := range g.parts {
		if p.At <= at && at < p.At+p.Size && p.Disk < len(g.disks) {
			name, offset = g.disks[p.Disk].vdev, p.From+at-p.At
		}
	}
	return cmp.Or(name, "disk"), offset
}

func (s *Store) saveDisputed(path string, data []byte) error {
	folder := filepath.Dir(path)
	if room, err := s.space.Room(s.cfg.Folder); err == nil {
		if err := s.versionSpace.take(folder, int64(len(data)), room); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	s.cfg.Node.Log().Info("keeping a version of some blocks", "file", path)
	files := s.claims.AccessBelow(folder)
	return errors.Join(files.WriteFile(path, data), files.SyncFolder(s.cfg.Folder))
}
