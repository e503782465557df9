package device

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// ReadOnly opens the devices and files of this host for reading. It keeps nobody else from using them, and creates nothing.
var ReadOnly Opener = readOnly{}

type readOnly struct{}

func (r readOnly) Create(path string, size int64) (Device, error) { return r.Open(path, size) }

func (readOnly) Open(path string, size int64) (Device, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the disk: %w", err)
	}
	d := &file{File: f}
	info, err := f.Stat()
	if err == nil {
		d.blockDevice = info.Mode()&fs.ModeDevice != 0
		d.size, err = f.Seek(0, io.SeekEnd)
	}
	if err == nil && d.size < size {
		err = fmt.Errorf("%w: it has %d bytes of %d", ErrSize, d.size, size)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("disk %s: %w", path, err), f.Close())
	}
	return d, nil
}
