package operate

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/archive"
	"holdfast/xen/hypervisor/xlcfg"
)

// backupFile is the file that a backup or a support bundle is written to. It gets its name only when it is complete and durable. Until then it has none,
// so that not even a killed command leaves anything behind; on a file system that cannot do that, such as NFS, it has a hidden one.
type backupFile struct {
	*os.File
	path        string
	replaceable func(path string) error
	verify      func(file io.Reader) error // may be nil
	temporary   string                     // empty for a pipe or a tape, which is written directly
	named       bool                       // the file has the temporary name

	written, flushed int64
}

// createOutputFile replaces only an empty file, or one to which replaceable has no objection.
func createOutputFile(path string, replaceable func(path string) error) (*backupFile, error) {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case isStream(info):
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		return &backupFile{File: f}, err
	default:
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return nil, err
		}
	}
	folder := filepath.Dir(path)
	b := &backupFile{path: path, replaceable: replaceable, temporary: filepath.Join(folder, ".holdfast-"+rand.Text()+".partial")}
	if err := b.checkReplaceable(); err != nil {
		return nil, err
	}
	var err error
	if b.File, err = os.OpenFile(folder, os.O_WRONLY|unix.O_TMPFILE, 0o600); errors.Is(err, unix.EOPNOTSUPP) {
		b.File, err = os.OpenFile(b.temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		b.named = true
	}
	return b, err
}

// checkReplaceable refuses what is at the file's path, unless that may be lost. It might be a guest's disk.
func (b *backupFile) checkReplaceable() error {
	switch info, err := os.Stat(b.path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errNotReplaced(b.path, "a regular file")
	case info.Size() == 0:
		return nil
	}
	return b.replaceable(b.path)
}

func errNotReplaced(path, kind string) error {
	return fmt.Errorf("%s exists and is not %s, so it is not replaced", path, kind)
}

// checkDestination returns why a backup could not be written to path, and changes nothing there. It opens no pipe or tape, because
// closing it would end the pipe's reader, or rewind the tape.
func checkDestination(path string, replaceable func(path string) error) error {
	if info, err := os.Stat(path); path == "-" || err == nil && isStream(info) {
		return nil
	}
	file, err := createOutputFile(path, replaceable)
	if err == nil {
		file.discard()
	}
	return err
}

func isStream(info fs.FileInfo) bool { return info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0 }

// checkBackupOf refuses a file that is not a backup of a VM, or with anyVM of some VM. config returns the VM's configuration.
func checkBackupOf(path, vm string, config func() (string, error), anyVM bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	backup, err := archive.NewReader(f)
	switch {
	case err != nil:
		return errNotReplaced(path, "a backup")
	case anyVM:
		return nil
	case backup.Manifest.VM != vm:
		return fmt.Errorf("%s is a backup of %.80q, so it is not replaced. Choose another file, or add --force", path, backup.Manifest.VM)
	}
	present, err := config()
	if err == nil && !xlcfg.SameUUID(present, backup.Manifest.Config) {
		return fmt.Errorf("%s is a backup of another VM named %s, with another UUID, so it is not replaced. Choose another file, or add --force", path, vm)
	}
	return err
}

// writeBehind is how much is handed to the disk at once. Left to the end, gigabytes would hold up the flushes of running guests.
const writeBehind = 8 << 20

func (b *backupFile) Write(data []byte) (int, error) {
	n, err := b.File.Write(data)
	if b.written += int64(n); b.temporary != "" && b.written-b.flushed >= writeBehind {
		if raw, err := b.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { // only a hint: commit meets any error
				_ = unix.SyncFileRange(int(fd), b.flushed, b.written-b.flushed, unix.SYNC_FILE_RANGE_WRITE)
			})
		}
		b.flushed = b.written
	}
	return n, err
}

// commit gives the file its name, in place of an earlier backup.
func (b *backupFile) commit() error {
	if b.temporary == "" {
		return b.Close()
	}
	if err := b.Sync(); err != nil {
		return err
	}
	if err := b.closeVerified(); err != nil {
		return err
	}
	if err := b.checkReplaceable(); err != nil { // another command may have written it meanwhile
		return err
	}
	if err := os.Rename(b.temporary, b.path); err != nil {
		return err
	}
	folder, err := os.Open(filepath.Dir(b.path))
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}

// closeVerified closes the file, and leaves it under its temporary name if it can be read back.
func (b *backupFile) closeVerified() error {
	if b.named {
		if err := b.Close(); err != nil { // some network file systems store a file only then
			return err
		}
		return b.readBack(b.temporary)
	}
	unnamed := "/proc/self/fd/" + strconv.Itoa(int(b.Fd()))
	if err := b.readBack(unnamed); err != nil {
		return err
	}
	if err := unix.Linkat(unix.AT_FDCWD, unnamed, unix.AT_FDCWD, b.temporary, unix.AT_SYMLINK_FOLLOW); err != nil {
		return fmt.Errorf("create %s: %w", b.path, err)
	}
	b.named = true
	return b.Close()
}

// readBack verifies what the disk or server has of the file. That must be synced, because only clean pages leave the page cache.
func (b *backupFile) readBack(path string) error {
	if b.verify == nil {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	return b.verify(file)
}

// discard removes the file, unless it was committed.
func (b *backupFile) discard() {
	if _ = b.Close(); b.named {
		_ = os.Remove(b.temporary)
	}
}
