// Package convert reads virtual machines that other hypervisors have exported: XVA and OVA archives, OVF folders, the folders of
// VMware's VMs, and disk images.
//
// [Open] reads only the description of the VM, so that the pool can refuse it before any data is copied. [Source.Extract] then streams
// the disks into files. Archives are read once, from front to back, so they can come from a pipe. Images are left to qemu-img.
//
// All input is untrusted. No name in an archive is ever used to create a file, no image may refer to another file, a .vmx file only to
// those beside it, and the memory that is used does not depend on the size of a disk. The caller owns a Source, and the package talks to no daemon.
package convert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
)

// Stdin is the path that stands for standard input.
const Stdin = "-"

// Source is an exported VM whose disks have not been read yet.
type Source struct {
	VM

	extract     func(context.Context, []*os.File) error
	closers     []io.Closer
	read, total atomic.Int64
	canceled    atomic.Bool
}

// Open opens one archive, OVF descriptor or .vmx file, or an image for each disk. format is one of ImageFormats, or empty to detect it.
func Open(ctx context.Context, paths []string, format string, stdin io.Reader) (*Source, error) {
	s := &Source{}
	err := s.open(ctx, paths, format, stdin)
	if err == nil {
		err = s.check()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Source) open(ctx context.Context, paths []string, format string, stdin io.Reader) error {
	if len(paths) == 1 && paths[0] == Stdin && format == "" {
		return s.openStream(ctx, "standard input", func() (diskReader, error) { return s.openArchive(stdin) })
	}
	var images []*image
	for _, path := range paths {
		if path == Stdin {
			return errors.New("only one XVA or OVA can come from standard input: a disk image must be a file")
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		s.closers = append(s.closers, f)
		im, err := detectImage(f, format)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", path, err)
		case im != nil:
			if format == "" {
				s.checkGuess(path, im.format)
			}
			images = append(images, im)
		case len(paths) > 1:
			return fmt.Errorf("%s is not a disk image, and only images can be imported together", path)
		case strings.EqualFold(filepath.Ext(path), ".vmx"):
			if err := s.openVMX(ctx, f); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			return nil
		case strings.EqualFold(filepath.Ext(path), ".ovf"):
			return s.openStream(ctx, path, func() (diskReader, error) { return s.openFolder(f) })
		default:
			if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
				s.total.Store(info.Size())
				s.checkGuess(path, archiveFormat)
			}
			return s.openStream(ctx, path, func() (diskReader, error) { return s.openArchive(f) })
		}
	}
	return s.openImages(ctx, images)
}

// A diskReader reads the rest of an archive, and writes its disks. They are in the order of VM.Disks, and read as zeros.
type diskReader func(disks []io.WriterAt) error

// openStream is for the sources that this package parses itself. name is what their errors call them.
func (s *Source) openStream(ctx context.Context, name string, open func() (diskReader, error)) error {
	var read diskReader
	s.extract = func(ctx context.Context, files []*os.File) error {
		var disks []io.WriterAt
		for _, f := range files {
			disks = append(disks, f)
		}
		return s.interruptible(ctx, name, func() error { return read(disks) })
	}
	return s.interruptible(ctx, name, func() (err error) {
		read, err = open()
		return err
	})
}

// interruptible runs f, but returns as soon as ctx ends: a read from a pipe cannot be interrupted. f then fails at its next read.
func (s *Source) interruptible(ctx context.Context, name string, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
			return fmt.Errorf("%s is truncated (%w). Export or copy it again", name, err)
		case err != nil:
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	case <-ctx.Done():
		s.canceled.Store(true)
		return ctx.Err()
	}
}

// Extract writes the disks into files of zeros, one for each of VM.Disks and of its size. It skips blocks of zeros, so holes stay holes.
// The data is valid only if it returns nil, and then it may have added to Warnings. It can be called once.
func (s *Source) Extract(ctx context.Context, files []*os.File) error { return s.extract(ctx, files) }

// Progress returns how many bytes of the input were read, and how many there are; 0 if that is unknown. Any goroutine may call it.
func (s *Source) Progress() (read, total int64) { return s.read.Load(), s.total.Load() }

// Close closes the input.
func (s *Source) Close() {
	for _, c := range s.closers {
		_ = c.Close() // it was only read
	}
}

// metered counts what is read as progress, and fails once the source is canceled.
type metered struct {
	io.Reader
	source *Source
}

func (m metered) Read(b []byte) (int, error) {
	if m.source.canceled.Load() {
		return 0, context.Canceled
	}
	n, err := m.Reader.Read(b)
	m.source.read.Add(int64(n))
	return n, err
}
