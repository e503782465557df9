package journal

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Storage is the folder that holds a journal. Its methods, and those of its files, may be called from several goroutines.
type Storage interface {
	// Read returns the content of a file. If there is none, the error wraps fs.ErrNotExist.
	Read(name string) ([]byte, error)
	// Glob returns the names that match a pattern of path.Match.
	Glob(pattern string) ([]string, error)
	// Create makes an empty file, or truncates the one that exists.
	Create(name string) (Writer, error)
	// Rename replaces a file atomically and durably.
	Rename(from, to string) error
	Remove(name string) error
}

// Writer appends to a file. What it wrote is durable after Sync.
type Writer interface {
	io.WriteCloser
	Sync() error
}

// osFolder is a folder of this machine's file system.
type osFolder string

func (f osFolder) path(name string) string { return filepath.Join(string(f), name) }

func (f osFolder) Read(name string) ([]byte, error) { return os.ReadFile(f.path(name)) }

func (f osFolder) Glob(pattern string) ([]string, error) {
	return fs.Glob(os.DirFS(f.path(".")), pattern)
}

func (f osFolder) Create(name string) (Writer, error) {
	return os.OpenFile(f.path(name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

func (f osFolder) Rename(from, to string) error {
	if err := os.Rename(f.path(from), f.path(to)); err != nil {
		return err
	}
	folder, err := os.Open(string(f))
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}

func (f osFolder) Remove(name string) error { return os.Remove(f.path(name)) }
