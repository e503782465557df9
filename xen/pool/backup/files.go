package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/repository"
)

// Nothing interrupts a system call on a share that hangs, so folders are read in goroutines that their callers can abandon.

// scanTimeout is how long a survey waits for a folder. It is below cluster.CallTimeout, so that the others are still reported.
const scanTimeout = 4 * time.Second

// File is a complete backup in a folder or a bucket, whichever pool has made it. Its checksum has not been verified.
type File struct {
	Name  string    `json:"name"`
	VM    string    `json:"vm"`
	Time  time.Time `json:"time"`
	Bytes int64     `json:"bytes"`
	// Incremental says that it is no tar file. Bytes is then how much data its disks have.
	Incremental bool `json:"incremental,omitempty"`

	modified time.Time
}

// scanner runs one scan of a folder at a time, so that a share that hangs holds only one thread.
type scanner struct {
	turn  chan struct{}   // full during a scan
	known map[string]File // from the last one, so that only new files are opened
}

// run returns the result of a scan, unless that takes too long.
func (s *scanner) run(ctx context.Context, scan func(known map[string]File) (map[string]File, error)) (map[string]File, error) {
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var files map[string]File
	done := make(chan error, 1)
	go func() {
		var err error
		files, err = scan(s.known)
		s.known = files
		<-s.turn
		done <- err
	}()
	select {
	case err := <-done:
		return files, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// scan returns the backups in a folder or a bucket by name. It also returns them with an error that only keeps new ones from being stored.
func (r *Registry) scan(ctx context.Context, d definition, host string, mounts []Mount) (map[string]File, error) {
	return r.visit(ctx, d, func(known map[string]File) (map[string]File, error) {
		if d.isBucket() {
			files := map[string]File{}
			return files, r.listIncremental(ctx, d, files)
		}
		f := folder(d.Folder)
		files, err := f.list(d.root, known)
		if err == nil {
			if failure := r.listIncremental(ctx, d, files); d.incremental != nil { // beside tar files, anything may be named holdfast
				err = failure
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			switch obstacle := d.checkCreatable(host, mounts); {
			case obstacle == nil:
				return nil, missingFolderError(d.Folder)
			case errors.Is(obstacle, errOnSystemDisk):
				return nil, fmt.Errorf("%w, and %w. Mount a disk or share there", f.explain(err), obstacle)
			}
		}
		if err != nil {
			return nil, f.explain(err)
		}
		if _, err := d.checkMounted(host, mounts); err != nil {
			return files, err
		}
		if err := unix.Access(d.Folder, unix.W_OK); err != nil {
			return files, f.explain(err)
		}
		return files, cmp.Or(f.checkRoom(), r.checkReserve(d))
	})
}

// visit has the scanner of a folder run some work, and gives up if that hangs.
func (r *Registry) visit(ctx context.Context, d definition, work func(known map[string]File) (map[string]File, error)) (map[string]File, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, scanTimeout, fmt.Errorf("%s did not respond within %v", d.place(), scanTimeout))
	defer cancel()
	s, _ := r.scans.LoadOrStore(d.place(), &scanner{turn: make(chan struct{}, 1)})
	return s.(*scanner).run(ctx, work)
}

func (f folder) list(root string, known map[string]File) (map[string]File, error) {
	dir, err := f.open(root)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, err
	}
	files := map[string]File{}
	for _, e := range entries {
		name := e.Name()
		info, err := e.Info()
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		if old := known[name]; old.Bytes == info.Size() && old.modified.Equal(info.ModTime()) {
			files[name] = old
		} else if manifest, err := inspectFile(dir, name); err == nil && isPrintable(name) && isPrintable(manifest.VM) {
			files[name] = File{Name: name, VM: manifest.VM, Time: manifest.Time, Bytes: info.Size(), modified: info.ModTime()}
		}
	}
	return files, nil
}

// isPrintable reports whether a name from a share can be shown on a terminal.
func isPrintable(name string) bool {
	return len(name) <= unix.NAME_MAX && !strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar })
}

// inspectFile returns the manifest of a complete backup.
func inspectFile(dir *os.Root, name string) (archive.Manifest, error) {
	file, err := openFile(dir, name)
	if err != nil {
		return archive.Manifest{}, err
	}
	defer file.Close()
	return archive.Inspect(file)
}

// openFile opens a file of the folder itself. One whose name begins with a dot may not have been read back yet.
func openFile(dir *os.Root, name string) (*os.File, error) {
	if strings.Contains(name, "/") || strings.HasPrefix(name, ".") {
		return nil, fmt.Errorf("%q is not the name of a backup", name)
	}
	return dir.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // it may be a FIFO
}

// Open begins to read a backup in a folder or a bucket. The caller has to end ctx, which fails all reads and closes the file.
func (r *Registry) Open(ctx context.Context, destination, name string) (*archive.Reader, error) {
	d, err := r.find(destination)
	if err != nil {
		return nil, err
	}
	if d.place() == "" {
		return nil, fmt.Errorf("%s is a command, and not a folder", destination)
	}
	from, to := io.Pipe()
	context.AfterFunc(ctx, func() { to.CloseWithError(context.Cause(ctx)) })
	go func() {
		if d.isBucket() || repository.IsName(name) {
			to.CloseWithError(r.export(ctx, d, name, to))
		} else {
			to.CloseWithError(d.copyFile(to, name))
		}
	}()
	return archive.NewReader(from)
}

func (d definition) copyFile(to io.Writer, name string) error {
	dir, err := folder(d.Folder).open(d.root)
	if err != nil {
		return err
	}
	defer dir.Close()
	file, err := openFile(dir, name)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(to, file)
	return err
}
