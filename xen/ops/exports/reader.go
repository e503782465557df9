package exports

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// stdin is the name that stands for the reader's standard input.
	stdin = "-"
	// maxLineBytes bounds what the reader can make the daemon keep.
	maxLineBytes = 64 << 10
	// pipeTimeout is how long a process that the reader has left behind can hold up its end.
	pipeTimeout = 5 * time.Second
)

// job is one run of the reader. cmd/holdfast/operate/read_export.go describes its arguments and its output.
type job struct {
	folder   string
	files    []string // relative to the folder
	input    io.Reader
	disks    []*os.File // none: the export is only described
	progress func(percent uint32)
}

// rejection is the reader's own reason for not reading an export.
type rejection string

func (r rejection) Error() string { return string(r) }

// locate returns the job that reads a source. The files of an upload stay until done is called.
func (s *Store) locate(source *v1.ExportSource) (j job, done func(), err error) {
	switch {
	case s.checkAble() != nil:
		return j, nil, s.checkAble()
	case (source.GetUpload() == "") == (len(source.GetPaths()) == 0):
		return j, nil, refuse("an export is either an upload or a list of paths")
	case source.Upload == "":
		j, err = s.locatePaths(source.Paths)
		return j, func() {}, err
	}
	u, err := s.acquire(source.Upload)
	if err != nil {
		return j, nil, err
	}
	if complete, _ := u.progress(); !complete {
		s.release(u, false)
		return j, nil, refuse("the upload is not complete")
	}
	return job{folder: u.folder, files: u.main}, func() { s.release(u, false) }, nil
}

// locatePaths touches no file, so its error reveals nothing about a path that is not allowed, and a dead share cannot block it.
func (s *Store) locatePaths(paths []string) (job, error) {
	for _, root := range s.cfg.Roots {
		j := job{folder: root}
		for _, path := range paths {
			if relative, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(relative) && relative != stdin {
				j.files = append(j.files, relative)
			}
		}
		if len(j.files) == len(paths) {
			return j, nil
		}
	}
	return job{}, refuse("the files have to be below one path of backup-roots in this host's holdfast.toml, which are %q", s.cfg.Roots)
}

// Describe returns the VM of an export.
func (s *Store) Describe(ctx context.Context, source *v1.ExportSource) (*v1.ExportPreview, error) {
	j, done, err := s.locate(source)
	if err != nil {
		return nil, err
	}
	defer done()
	return s.read(ctx, j)
}

// Extract writes the disks of an export into files of zeros, which have the sizes of its preview and lie in a folder that only root can
// enter. It returns the warnings that the preview lacked. An upload that turns out to be damaged is removed.
func (s *Store) Extract(ctx context.Context, source *v1.ExportSource, paths []string, progress func(uint32)) (_ []string, err error) {
	j, done, err := s.locate(source)
	if err != nil {
		return nil, err
	}
	defer done()
	j.progress = progress
	defer func() {
		for _, disk := range j.disks {
			err = cmp.Or(err, errors.Join(disk.Chmod(0o600), disk.Sync(), disk.Close()))
		}
	}()
	for _, path := range paths {
		disk, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		j.disks = append(j.disks, disk)
		if err := disk.Chmod(0o666); err != nil { // qemu-img opens it anew, through /dev/fd
			return nil, err
		}
	}
	result, err := s.read(ctx, j)
	if errors.As(err, new(rejection)) {
		s.Discard(source.Upload)
	}
	return result.GetWarnings(), err
}

func (s *Store) read(ctx context.Context, j job) (*v1.ExportPreview, error) {
	// The reader changes its folder itself. A dead share would otherwise block this process between fork and exec.
	arguments := []string{"read-export", "--folder", j.folder, "--disks", strconv.Itoa(len(j.disks)), "--"}
	cmd := exec.CommandContext(ctx, s.cfg.Program, slices.Concat(arguments, j.files)...)
	cmd.Env, cmd.Stdin, cmd.ExtraFiles, cmd.WaitDelay = []string{"PATH=" + os.Getenv("PATH")}, j.input, j.disks, pipeTimeout
	output, written := io.Pipe()
	cmd.Stdout = written
	if err := cmd.Start(); err != nil {
		return nil, refuse("cannot read the export: %w", err)
	}
	ended := make(chan error, 1)
	go func() {
		ended <- cmd.Wait()
		_ = written.Close() // it never fails
	}()
	preview, failure := j.follow(output)
	_ = output.Close() // this ends a reader that has more to say
	switch err := <-ended; {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case failure != nil:
		return nil, refuse("%w", failure)
	case err != nil:
		return nil, refuse("cannot read the export: %s ended with %w", s.cfg.Program, err)
	case preview == nil:
		return nil, refuse("cannot read the export: %s gave no result", s.cfg.Program)
	}
	return preview, nil
}

// follow reads the output of the reader.
func (j *job) follow(output io.Reader) (preview *v1.ExportPreview, err error) {
	lines := bufio.NewScanner(output)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		switch kind, text, _ := strings.Cut(lines.Text(), " "); kind {
		case "percent":
			if percent, err := strconv.ParseUint(text, 10, 32); err == nil && j.progress != nil {
				j.progress(uint32(min(percent, 100)))
			}
		case "error":
			return nil, rejection(strings.ToValidUTF8(text, "?"))
		case "failure":
			return nil, errors.New(strings.ToValidUTF8(text, "?"))
		case "result":
			preview = &v1.ExportPreview{}
			if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(text), preview); err != nil {
				return nil, fmt.Errorf("cannot read the export: %w", err)
			}
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return nil, fmt.Errorf("cannot read the export: its description is larger than %d KiB. Use holdfast import", maxLineBytes>>10)
	}
	return preview, lines.Err()
}
