package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/internal/archive"
	"holdfast/xen/internal/base/atomicfile"
)

// folder is a destination with a file for each backup. It is never created, so that a share that is not mounted is an error.
type folder string

const (
	// writeBehind is how much is handed to the disk at once. Left to the end, gigabytes would hold up the flushes of running guests.
	writeBehind = 8 << 20
	// maxReserve bounds the twentieth of a file system that stays free. The pool's log or the guests' disks may be on it too.
	maxReserve = 1 << 30
)

// fileName sorts the backups of a VM by their age.
func (s series) fileName(instant time.Time) string {
	return fmt.Sprintf("%s-%s-%s.tar", strings.ReplaceAll(s.vm, "/", "_"), instant.UTC().Format("20060102T150405Z"), s.id)
}

func (f folder) begin(_ context.Context, s series) (upload, error) {
	entries, err := os.ReadDir(string(f))
	if err != nil {
		return nil, err
	}
	partial := ".holdfast-" + s.id + "-*.partial"
	for _, e := range entries {
		if left, _ := filepath.Match(partial, e.Name()); left { // by a host that has failed
			_ = os.Remove(filepath.Join(string(f), e.Name())) // or the next backup does it
		}
	}
	if err := f.checkRoom(); err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(string(f), partial)
	if err != nil {
		return nil, f.explain(err)
	}
	return &fileUpload{folder: f, series: s, file: file}, nil
}

func (f folder) checkRoom() error {
	var room unix.Statfs_t
	if err := unix.Statfs(string(f), &room); err != nil {
		return f.explain(err)
	}
	if size := uint64(room.Bsize); room.Bavail*size < min(room.Blocks*size/20, maxReserve) {
		return f.explain(unix.ENOSPC)
	}
	return nil
}

// explain leaves out the name of the temporary file, so that a failure that repeats has the same text.
func (f folder) explain(err error) error {
	if errno, is := errors.AsType[unix.Errno](err); is {
		return fmt.Errorf("%s: %w", string(f), errno)
	}
	return err
}

type fileUpload struct {
	folder
	series           series
	file             *os.File
	written, flushed int64
}

func (u *fileUpload) Write(b []byte) (int, error) {
	n, err := u.file.Write(b)
	if u.written += int64(n); err != nil || u.written-u.flushed < writeBehind {
		return n, u.explain(err)
	}
	_ = unix.SyncFileRange(int(u.file.Fd()), u.flushed, u.written-u.flushed, unix.SYNC_FILE_RANGE_WRITE) // commit meets any error
	u.flushed = u.written
	return n, u.checkRoom()
}

func (u *fileUpload) commit(instant time.Time) error {
	err := errors.Join(u.file.Sync(), u.file.Close())
	if err == nil {
		err = os.Rename(u.file.Name(), filepath.Join(string(u.folder), u.series.fileName(instant)))
	}
	if err == nil {
		err = atomicfile.SyncFolder(string(u.folder))
	}
	return u.explain(err)
}

func (u *fileUpload) close() {
	_, _ = u.file.Close(), os.Remove(u.file.Name()) // both fail after a commit
}

func (f folder) prune(_ context.Context, s series, newest time.Time) error {
	entries, err := os.ReadDir(string(f))
	if err != nil {
		return err
	}
	var failures []error
	kept := 0
	for _, e := range slices.Backward(entries) {
		instant, own := f.instantOf(s, e)
		switch {
		case !own || instant.After(newest):
		case kept == 0 && !instant.Equal(newest):
			return fmt.Errorf("%s cannot be read back from %s", s.fileName(newest), string(f))
		case kept < s.Keep || newest.Sub(instant) <= s.History():
			kept++
		default:
			failures = append(failures, os.Remove(filepath.Join(string(f), e.Name())))
		}
	}
	return errors.Join(failures...)
}

// instantOf returns the instant of a file if that is a complete backup of the series, and still has the name that it was given.
func (f folder) instantOf(s series, e fs.DirEntry) (instant time.Time, own bool) {
	if !e.Type().IsRegular() || !strings.HasSuffix(e.Name(), "-"+s.id+".tar") {
		return instant, false
	}
	file, err := os.Open(filepath.Join(string(f), e.Name()))
	if err != nil {
		return instant, false
	}
	defer file.Close()
	manifest, err := archive.Inspect(file)
	return manifest.Time, err == nil && manifest.VM == s.vm && e.Name() == s.fileName(manifest.Time)
}
