package exports

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/space"
)

const (
	// maxFileBytes keeps the sum of all sizes from overflowing.
	maxFileBytes = 1 << 50
	// maxSpans bounds the memory of a file whose chunks arrive in a strange order.
	maxSpans = 256
)

// upload is a folder of files that a client fills.
type upload struct {
	id, folder string
	files      []*file
	main       []string // the names that the reader is given

	// Store.mu guards these.
	users  int
	ended  bool
	expiry *time.Timer

	mu    iolock.Mutex // guards the grant, and what the files have received
	grant *space.Grant
}

type file struct {
	name     string
	bytes    int64
	received []span // in order, and with a gap between any two
}

type span struct{ start, end int64 }

// newUpload checks the files that a client announces.
func newUpload(parent string, announced []*v1.BeginUploadRequest_File) (*upload, error) {
	u := &upload{id: strings.ToLower(rand.Text())}
	u.folder = filepath.Join(parent, u.id)
	var descriptions []string
	for _, f := range announced {
		switch name := f.GetName(); {
		case name == "" || name == stdin || name[0] == '.' || strings.ContainsAny(name, "/\x00") || len(name) > unix.NAME_MAX:
			return nil, refuse("%q is not valid as the name of a file", name)
		case u.find(name) != nil:
			return nil, refuse("two files are named %q", name)
		case f.Bytes > maxFileBytes:
			return nil, refuse("%q is larger than 1 PiB", name)
		}
		u.files, u.main = append(u.files, &file{name: f.Name, bytes: int64(f.Bytes)}), append(u.main, f.Name)
		if extension := strings.ToLower(filepath.Ext(f.Name)); extension == ".vmx" || extension == ".ovf" {
			descriptions = append(descriptions, f.Name)
		}
	}
	switch {
	case len(u.files) == 0:
		return nil, refuse("an upload needs a file")
	case len(descriptions) > 1:
		return nil, refuse("%q and %q each describe a VM. Choose the files of one VM", descriptions[0], descriptions[1])
	case len(descriptions) == 1:
		u.main = descriptions
	}
	return u, nil
}

func (u *upload) find(name string) *file {
	if i := slices.IndexFunc(u.files, func(f *file) bool { return f.name == name }); i >= 0 {
		return u.files[i]
	}
	return nil
}

func (u *upload) size() (total int64) {
	for _, f := range u.files {
		total += f.bytes
	}
	return total
}

// imageBytes returns the size of the disk images. The VM's disks are hardly smaller.
func (u *upload) imageBytes() (total int64) {
	for _, f := range u.files {
		if slices.Contains([]string{".img", ".qcow2", ".raw", ".vhd", ".vhdx", ".vmdk"}, strings.ToLower(filepath.Ext(f.name))) {
			total += f.bytes
		}
	}
	return total
}

// create makes the empty files. The reader may read them, but only root can pass through their parent folder.
func (u *upload) create() error {
	err := cmp.Or(os.MkdirAll(u.folder, 0o700), os.Chmod(u.folder, 0o755))
	for _, f := range u.files {
		if path := filepath.Join(u.folder, f.name); err == nil {
			err = cmp.Or(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o644))
		}
	}
	return err
}

func (u *upload) write(chunk api.ExportChunk) error {
	f := u.find(chunk.File)
	if f == nil || chunk.Offset > f.bytes-chunk.Bytes {
		return refuse("the chunk lies outside the files of the upload")
	}
	u.mu.Lock()
	complete := f.prefix() == f.bytes
	err := u.grant.Use(chunk.Bytes)
	u.mu.Unlock()
	if complete { // an import may be reading it by now
		return nil
	}
	if err != nil {
		return refuse("%w", err)
	}
	if err := writeChunk(filepath.Join(u.folder, f.name), chunk); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return f.add(span{chunk.Offset, chunk.Offset + chunk.Bytes})
}

func writeChunk(path string, chunk api.ExportChunk) error {
	out, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return refuse("%w", err)
	}
	_, err = io.CopyN(io.NewOffsetWriter(out, chunk.Offset), chunk.Data, chunk.Bytes)
	if _, ofFile := errors.AsType[*os.PathError](err); err != nil && !ofFile {
		_ = out.Close() // the chunk is sent again
		return connect.NewError(connect.CodeUnavailable, errors.New("the chunk did not arrive completely"))
	}
	if err == nil { // dirty pages would crowd out the I/O of the guests, and a failure to write them would go unnoticed
		err = unix.SyncFileRange(int(out.Fd()), chunk.Offset, chunk.Bytes, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	}
	if err = cmp.Or(err, out.Close()); err != nil {
		return refuse("cannot store the upload: %w", err)
	}
	return nil
}

// progress reports whether all files are complete, and how much of the first one is there without a gap.
func (u *upload) progress() (complete bool, headBytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return !slices.ContainsFunc(u.files, func(f *file) bool { return f.prefix() < f.bytes }), u.files[0].prefix()
}

func (f *file) prefix() int64 {
	if len(f.received) == 0 || f.received[0].start > 0 {
		return 0
	}
	return f.received[0].end
}

func (f *file) add(added span) error {
	var spans []span
	for _, other := range f.received {
		if other.end < added.start || other.start > added.end {
			spans = append(spans, other)
		} else {
			added = span{min(added.start, other.start), max(added.end, other.end)}
		}
	}
	if len(spans) >= maxSpans {
		return refuse("%q has too many gaps. Send its chunks roughly in order", f.name)
	}
	f.received = append(spans, added)
	slices.SortFunc(f.received, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	return nil
}
