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

	"github.com/klauspost/compress/gzip"

	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// disputedFolder, in the folder for copies, has the data that a scrub or a resync has given up without proof that it was wrong.
const disputedFolder = ".differing"

// writeVersions writes a file to disputedFolder, and describes its position for an event. Several versions go into one archive,
// because each file takes flushes. It is compressed, because its blocks may well be zeros.
func (v *Volume) writeVersions(g *geometry, versions []disk.Version, suffix string) (where, path string, err error) {
	content := versions[0]
	if len(versions) > 1 {
		if content.Data, err = v.archiveVersions(g, versions, suffix); err != nil {
			return "", "", err
		}
		suffix += ".tar.gz"
	}
	if path = v.versionPath(g, content) + suffix; !exists(path) {
		err = v.store.saveDisputed(path, content.Data)
	}
	return g.describe(content.At), path, err
}

// archiveVersions returns a compressed tar archive with the file that each version would have on its own.
func (v *Volume) archiveVersions(g *geometry, versions []disk.Version, suffix string) ([]byte, error) {
	var packed bytes.Buffer
	compressed, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	w := tar.NewWriter(compressed)
	for _, version := range versions {
		name := filepath.Base(v.versionPath(g, version)) + suffix
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(version.Data))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(version.Data); err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.Close(), compressed.Close())
	return packed.Bytes(), err
}

func (g *geometry) describe(at int64) string {
	d, offset := g.locate(at)
	return fmt.Sprintf("sector %d of %s", offset/disk.Sector, d.vdev)
}

// describeRange is describe for some bytes, as far as they are on the same disk.
func (g *geometry) describeRange(at, size int64) string {
	d, offset := g.locate(at)
	return archive.DescribeRange(d.vdev, offset, min(size, d.Size-offset))
}

func (v *Volume) versionPath(g *geometry, version disk.Version) string {
	d, offset := g.locate(version.At)
	file := fmt.Sprintf("%s-%s-%d-%08x", v.env.Name, d.vdev, offset, sums.Of(version.Data))
	return filepath.Join(v.store.cfg.Folder, disputedFolder, url.PathEscape(file))
}

// locate returns the guest's disk that has a byte of the copy, and the offset on it.
func (g *geometry) locate(at int64) (d guestDisk, offset int64) {
	if index, from, n := layout.Locate(g.parts, at); n > 0 && index < len(g.disks) {
		d, offset = g.disks[index], from
	}
	d.vdev = cmp.Or(d.vdev, "disk")
	return d, offset
}

func (d *guestDisk) isOutside(folder string) bool { return disk.IsOutside(d.Own, folder) }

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
