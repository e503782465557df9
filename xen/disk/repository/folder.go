package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// partialFolder has the objects that are being written.
	partialFolder = "holdfast/partial"
	// partialLife is after how long such a file counts as left by a host that has failed.
	partialLife = 24 * time.Hour
	// refreshes is how often a request is repeated. Another host may remove a folder, and then the one above it.
	refreshes = 2
	// renamePatience is how long another host may take to read one object, and renamePause the time between two tries meanwhile.
	renamePatience, renamePause = time.Minute, 100 * time.Millisecond
)

// Folder is a Store on a file system, such as a mounted share. It cannot lock.
type Folder struct {
	Root *os.Root
	// Admit precedes each write of data, and may refuse it.
	Admit func() error

	cleaned sync.Once
	made    sync.Map // the folders that are known to be durable
}

// Put implements Store.
func (f *Folder) Put(ctx context.Context, name string, data []byte, _ time.Time) error {
	return f.store(ctx, name, data, f.Root.Rename)
}

// Add implements Store.
func (f *Folder) Add(ctx context.Context, name string, data []byte, _ time.Time) error {
	return f.store(ctx, name, data, f.renameToNew)
}

// renameToNew replaces no file on SMB, where that takes two steps. NFS has no such rename, but replaces in one.
func (f *Folder) renameToNew(from, to string) error {
	source, err := f.Root.Open(path.Dir(from))
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := f.Root.Open(path.Dir(to))
	if err != nil {
		return err
	}
	defer target.Close()
	err = unix.Renameat2(int(source.Fd()), path.Base(from), int(target.Fd()), path.Base(to), unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) {
		return f.Root.Rename(from, to)
	}
	return err
}

// store names the file only after it has been read back from the disk or server.
func (f *Folder) store(ctx context.Context, name string, data []byte, move func(from, to string) error) error {
	err := context.Cause(ctx)
	if err == nil && len(data) > 0 {
		err = f.Admit()
	}
	if err != nil {
		return err
	}
	f.cleaned.Do(f.removeLeftovers)
	if err := f.withFreshPath(partialFolder, func() error { return f.makeFolder(partialFolder) }); err != nil {
		return err
	}
	partial := partialFolder + "/" + rand.Text()
	file, err := f.Root.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = f.Get(ctx, partial, func(stored []byte) error {
			if !bytes.Equal(stored, data) {
				return errors.New("it returns other data than was written")
			}
			return nil
		})
	}
	if err == nil {
		err = f.rename(partial, name, move)
	}
	if err != nil {
		_ = f.Root.Remove(partial) // or removeLeftovers does
	}
	if err != nil && !errors.Is(err, fs.ErrExist) { // whoever has stored the other one may have crashed before this step
		return err
	}
	return cmp.Or(f.syncFolder(path.Dir(name)), err)
}

// rename gives a partial file its name. If another host is reading a file of that name, Linux's SMB client deletes that one, and
// fails until it is closed. A backup may need the object, so rename waits for that even if its own backup is cancelled.
func (f *Folder) rename(partial, name string, move func(from, to string) error) error {
	deadline := time.Now().Add(renamePatience)
	for {
		err := f.withFreshPath(name, func() error {
			if err := f.makeFolder(path.Dir(name)); err != nil {
				return err
			}
			return move(partial, name)
		})
		if !errors.Is(err, fs.ErrNotExist) || time.Now().After(deadline) {
			return err
		}
		if _, lost := f.Root.Lstat(partial); lost != nil {
			return err
		}
		time.Sleep(renamePause)
	}
}

// withFreshPath repeats a request that does not find a name or a folder above it. The clients of NFS and SMB remember for up to a
// minute which names exist and which do not, whatever other hosts have done since.
func (f *Folder) withFreshPath(name string, request func() error) error {
	err := request()
	for range refreshes {
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ESTALE) {
			break
		}
		if err := f.refresh(path.Dir(name)); err != nil {
			return err
		}
		err = request()
	}
	return err
}

// refresh replaces what is cached of a folder and of those above it. They need not exist.
func (f *Folder) refresh(folder string) error {
	if folder != "." {
		if err := f.refresh(path.Dir(folder)); err != nil {
			return err
		}
	}
	f.made.Delete(folder)
	if _, err := f.readFolder(folder); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ESTALE) {
		return err
	}
	return nil
}

// readFolder returns the entries that the server has now, in the order of their names.
func (f *Folder) readFolder(name string) ([]fs.DirEntry, error) {
	folder, err := f.Root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	evict(folder) // NFS 3 would miss a change within one tick of the server's clock
	entries, err := folder.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// evict drops a file or a folder from the page cache. That fails only for a pipe.
func evict(file *os.File) { _ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) }

func (f *Folder) removeLeftovers() {
	entries, _ := fs.ReadDir(f.Root.FS(), partialFolder) // the next backup tries again
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > partialLife {
			_ = f.Root.Remove(partialFolder + "/" + e.Name())
		}
	}
}

func (f *Folder) makeFolder(name string) error {
	if _, done := f.made.Load(name); done || name == "." {
		return nil
	}
	if err := f.makeFolder(path.Dir(name)); err != nil {
		return err
	}
	if err := f.Root.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := f.syncFolder(path.Dir(name)); err != nil {
		return err
	}
	f.made.Store(name, true)
	return nil
}

func (f *Folder) syncFolder(name string) error {
	folder, err := f.Root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// useContent calls use with all that a reader has.
func useContent(r io.Reader, use func(data []byte) error) error {
	b := buffers.Get().(*bytes.Buffer)
	defer buffers.Put(b)
	b.Reset()
	if _, err := b.ReadFrom(io.LimitReader(r, maxObject)); err != nil {
		return err
	}
	return use(b.Bytes())
}

// Get reads past the page cache, and leaves nothing in it.
func (f *Folder) Get(ctx context.Context, name string, use func(data []byte) error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	var file *os.File
	err := f.withFreshPath(name, func() (err error) {
		file, err = f.Root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // it may be a FIFO
		return err
	})
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s: %w", name, ErrDamaged)
	}
	evict(file)
	defer evict(file)
	if err = useContent(file, use); errors.Is(err, unix.EIO) { // a bad sector, or a wrong checksum of the file system
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// List implements Store.
func (f *Folder) List(ctx context.Context, folder string, visit func(name string)) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	var entries []fs.DirEntry
	err := f.withFreshPath(folder, func() (err error) {
		entries, err = f.readFolder(folder)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // it was never made, or Remove has just taken it
		return nil
	} else if err != nil {
		return err
	}
	for _, e := range entries {
		switch name := path.Join(folder, e.Name()); {
		case e.IsDir():
			if err := f.List(ctx, name, visit); err != nil {
				return err
			}
		case e.Type().IsRegular():
			visit(name)
		}
	}
	return context.Cause(ctx)
}

// Lock implements Store.
func (*Folder) Lock(context.Context, string, time.Time) error { return errors.ErrUnsupported }

// Remove also takes the folders of a generation that it leaves empty.
func (f *Folder) Remove(ctx context.Context, name string) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	err := f.withFreshPath(name, func() error { return f.Root.Remove(name) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if strings.HasPrefix(name, indexFolder) { // it must not return after a power cut, when its pieces are gone
		return f.syncFolder(indexFolder)
	}
	for _, folder := range []string{path.Dir(name), path.Dir(path.Dir(name))} {
		if strings.HasPrefix(name, "holdfast/pieces/") && f.Root.Remove(folder) == nil {
			f.made.Delete(folder)
		}
	}
	return nil
}
