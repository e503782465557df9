package snapstore

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// Image is a Source that gives zeros for what it has lost, such as a volume.Image.
type Image interface {
	Source
	Lost(disks []archive.Disk) []archive.Lost
}

// Take is Create for an image. The manifest gets its lost ranges.
func (s *Store) Take(ctx context.Context, m Manifest, image Image, o Options) error {
	return s.create(&m, func(to []Target) error {
		err := Copy(ctx, image, m.Disks, to, o)
		m.Lost = image.Lost(m.Disks)
		return err
	})
}

// Create stores a snapshot, unless this host has it. fill has to Copy its disks to the targets.
func (s *Store) Create(m Manifest, fill func(to []Target) error) error { return s.create(&m, fill) }

func (s *Store) create(m *Manifest, fill func(to []Target) error) error {
	if err := errors.Join(m.validate(), s.mounted()); err != nil {
		return err
	}
	m.Format, m.Version = format, archive.Version
	path := s.Path(m)
	if _, err := s.inspect(path); err == nil {
		return s.files.SyncFolder(s.folder)
	}
	return s.withPartial(path+partialSuffix, func(partial string) error {
		if err := s.write(partial, m, fill); err != nil {
			return err
		}
		if err := s.erase(path); err != nil { // what is left of the same snapshot after damage
			return err
		}
		s.records.Delete(m.ID)
		return s.files.Rename(partial, path)
	})
}

// write makes a folder with all files of a snapshot, durably.
func (s *Store) write(folder string, m *Manifest, fill func(to []Target) error) error {
	if err := errors.Join(os.MkdirAll(folder, 0o700), s.files.SyncFolder(filepath.Dir(s.folder))); err != nil {
		return err
	}
	var targets []Target
	for _, d := range m.Disks {
		data, checksums, err := openPair(folder, d, s.createSparse)
		if err != nil {
			return err
		}
		defer data.Close() // Copy flushes all three
		defer checksums.Close()
		digests, err := s.createSparse(filepath.Join(folder, d.Name+digestsSuffix), sums.Bytes(d.Size))
		if err != nil {
			return err
		}
		defer digests.Close()
		targets = append(targets, Target{Data: data, Sums: sums.NewSequential(checksums), digests: sums.NewSequential(digests)})
	}
	if err := fill(targets); err != nil {
		return err
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return s.files.WriteFile(filepath.Join(folder, manifestFile), text)
}

// createSparse makes a file that takes no space yet, and that only the returned device can write to.
func (s *Store) createSparse(path string, size int64) (device.Device, error) {
	f, err := s.files.CreateEmpty(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return nil, err
	}
	d, err := s.files.Open(path, size)
	_ = f.Chmod(0o400) // it only guards against mistakes, and not every file system has modes
	return d, err
}

// openPair opens both files of a disk, or neither.
func openPair(folder string, d archive.Disk, open func(string, int64) (device.Device, error)) (data, checksums device.Device, err error) {
	if data, err = open(filepath.Join(folder, d.Name+dataSuffix), d.Size); err != nil {
		return nil, nil, err
	}
	if checksums, err = open(filepath.Join(folder, d.Name+sumsSuffix), sums.Bytes(d.Size)); err != nil {
		return nil, nil, errors.Join(err, data.Close())
	}
	return data, checksums, nil
}
