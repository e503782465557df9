// Package snapstore keeps the files of this host's snapshots, and copies disks into and out of them. It does not decide which
// snapshots there should be.
//
//	Source ── Copy, piece by piece ──► VM-ID.partial ── rename ──► VM-ID ── rename ──► VM-ID.partial ──► deleted
//	└───────────────────────── Create ─────────────────────────┘   Open     └──────────────── Remove ───────────┘
//
// A folder under its final name is complete and durable. Only a Checker writes to its disks again, to repair blocks and to add checksums.
// Any goroutine but the loop may use a Store.
//
// # Damage
//
// A holder records its bad pieces beside the snapshot and in the log. It asks the other holders for single blocks, and then the VM's
// copies and other snapshots, whose data must match its checksum and digest. A block without a checksum gets that of another holder. If
// none has one, it gets its own, unless their data differs: then both versions stay, and no third host fetches either.
//
// A former home removes a snapshot only after each home has read all of it since the former home first asked. A revert reads the disks of
// a running VM before it stops that, and otherwise the snapshot that keeps them.
package snapstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// FolderName is the folder with all snapshots, in that with the copies.
const FolderName = ".snapshots"

const (
	format        = 1
	manifestFile  = "manifest.json"
	partialSuffix = ".partial"
	dataSuffix    = ".raw"
	sumsSuffix    = ".sums"
	digestsSuffix = ".digests"
)

// Manifest describes a snapshot. It is the same on all hosts. See xen/FORMATS.md.
type Manifest struct {
	// Format is set by Create.
	Format int `json:"holdfastSnapshot"`
	archive.Manifest
	// ID is unique, and has only letters and digits.
	ID      string      `json:"id"`
	Pool    string      `json:"pool"`
	Owner   claim.Owner `json:"owner"`
	Name    string      `json:"name"`
	Note    string      `json:"note,omitempty"`
	Author  string      `json:"author,omitempty"`
	Expires time.Time   `json:"expires,omitzero"`
	// LifetimeSeconds takes the place of Expires if the lifetime begins only at the end of a revert.
	LifetimeSeconds uint32 `json:"lifetimeSeconds,omitempty"`
	// Gen is the VM's generation at the instant. Predecessors says for each disk how many removed ones have had its name. Earlier
	// releases record neither.
	Gen          model.Gen `json:"generation,omitempty"`
	Predecessors []int     `json:"predecessors,omitempty"`
}

func (m *Manifest) validate() error {
	if m.Format > format {
		return errors.New("a later release has taken the snapshot. Upgrade this host")
	}
	if m.ID == "" || strings.ContainsAny(m.ID, "/-.") {
		return fmt.Errorf("the snapshot ID %q is invalid", m.ID)
	}
	return archive.Validate(&m.Manifest)
}

// Store is the snapshots of one host.
type Store struct {
	folder  string
	files   *claim.Access
	mounted func() error
	busy    sync.Map // the paths of the partial folders that are being written or deleted

	records       sync.Map // *record, by ID
	healthChanged chan struct{}
}

// New returns the store in the folder with the copies. mounted returns why that is out of reach, or nil. New does no I/O.
func New(copies string, claims *claim.Table, mounted func() error) *Store {
	folder := filepath.Join(copies, FolderName)
	return &Store{folder: folder, files: claims.AccessBelow(folder), mounted: mounted, healthChanged: make(chan struct{}, 1)}
}

// Folder returns the folder with all snapshots. It need not exist.
func (s *Store) Folder() string { return s.folder }

// Path returns the folder of a snapshot.
func (s *Store) Path(m *Manifest) string {
	return filepath.Join(s.folder, url.PathEscape(m.VM)+"-"+m.ID)
}

// FolderOf returns the folder of the snapshot to which a file belongs, by whatever path or link that is reached. It returns "" for others.
func (s *Store) FolderOf(path string) string {
	files, _ := fs.Glob(os.DirFS(s.folder), "*/*") // the pattern is valid
	for _, file := range files {
		if file = filepath.Join(s.folder, file); device.Same(path, file) {
			return filepath.Dir(file)
		}
	}
	return ""
}

// CopyCost returns about how many bytes a copy of a snapshot takes on this file system. With reflinks that is 0.
func (s *Store) CopyCost(m *Manifest) (bytes int64) {
	for _, d := range m.Disks {
		var stat unix.Stat_t
		path := filepath.Join(s.Path(m), d.Name+dataSuffix)
		if !device.CanClone(s.files, path, s.folder) && unix.Stat(path, &stat) == nil {
			bytes += stat.Blocks * 512
		}
	}
	return bytes
}

// paths returns the folders whose names have a suffix. It fails, rather than find none, if the file system is not mounted.
func (s *Store) paths(suffix string) (paths []string, err error) {
	if err := s.mounted(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(s.folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), suffix) {
			paths = append(paths, filepath.Join(s.folder, e.Name()))
		}
	}
	return paths, err
}

// List returns the complete snapshots. It leaves out a folder that lacks a file, or whose manifest is damaged or unreadable.
func (s *Store) List() (all []Manifest, err error) {
	paths, err := s.paths("")
	for _, path := range paths {
		if m, err := s.inspect(path); err == nil {
			all = append(all, m)
		}
	}
	return all, err
}

// inspect returns the manifest in a folder. It wraps fs.ErrNotExist if that is no complete snapshot.
func (s *Store) inspect(path string) (m Manifest, err error) {
	text, err := os.ReadFile(filepath.Join(path, manifestFile))
	if err != nil {
		return m, err
	}
	if json.Unmarshal(text, &m) != nil || m.validate() != nil || s.Path(&m) != path {
		return m, fmt.Errorf("%s has no manifest that this release can use: %w", path, fs.ErrNotExist)
	}
	for _, d := range m.Disks {
		name := filepath.Join(path, d.Name)
		if err := errors.Join(checkSize(name+dataSuffix, d.Size), checkSize(name+sumsSuffix, sums.Bytes(d.Size))); err != nil {
			return m, err
		}
	}
	return m, nil
}

func checkSize(path string, size int64) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() < size {
		return fmt.Errorf("the end of %s: %w", path, fs.ErrNotExist)
	}
	return err
}

// Remove deletes a snapshot durably, even a damaged one. There need not be one. Whoever has it open can still read it.
func (s *Store) Remove(id string) error {
	defer s.records.Delete(id)
	paths, err := s.paths("-" + id)
	for _, path := range paths {
		failure := s.withPartial(path+partialSuffix, func(partial string) error { return s.files.Rename(path, partial) })
		if errors.Is(failure, unix.ENOSPC) { // a new name may need space
			failure = errors.Join(s.erase(path), s.files.SyncFolder(s.folder))
		}
		err = errors.Join(err, failure)
	}
	return err
}

// Sweep deletes what an interrupted Create or Remove has left.
func (s *Store) Sweep() error {
	paths, err := s.paths(partialSuffix)
	for _, path := range paths {
		if failure := s.withPartial(path, func(string) error { return nil }); failure != errBusy {
			err = errors.Join(err, failure)
		}
	}
	return err
}

var errBusy = errors.New("the snapshot is being written or deleted")

// withPartial gives do the path of a partial folder for itself. Whatever is there is deleted before and afterwards.
func (s *Store) withPartial(path string, do func(path string) error) error {
	if _, busy := s.busy.LoadOrStore(path, true); busy {
		return errBusy
	}
	defer s.busy.Delete(path)
	if err := s.erase(path); err != nil {
		return err
	}
	return errors.Join(do(path), s.erase(path))
}

func (s *Store) erase(folder string) (err error) {
	entries, _ := os.ReadDir(folder) // if any are left, the folder cannot be removed
	for _, e := range entries {
		err = errors.Join(err, s.files.Remove(filepath.Join(folder, e.Name())))
	}
	return errors.Join(err, s.files.Remove(folder))
}
