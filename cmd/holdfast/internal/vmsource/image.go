package vmsource

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/xlcfg"
)

// ImageFormats are the formats of disk images.
var ImageFormats = []string{"qcow2", "vhd", "vhdx", "vmdk", "raw"}

// image is a disk image. qemu-img is always told its format: left to guess, it would believe a header that a guest wrote to a raw disk.
type image struct {
	file      *os.File
	format    string
	fileBytes int64
	diskBytes int64
}

const (
	qcow2Magic = "QFI\xfb"
	vhdMagic   = "conectix"
	vhdxMagic  = "vhdxfile"
)

// detectImage returns the image in a file, or nil if the file is something else. An empty format is found out.
func detectImage(f *os.File, format string) (*image, error) {
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, errors.New("it is a directory. Name the archive, the .ovf file or the disk images")
	case info.Mode().Type()&^fs.ModeDevice != 0 && format == "": // a pipe
		return nil, nil
	}
	im := &image{file: f, format: format}
	if im.fileBytes, err = f.Seek(0, io.SeekEnd); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, fmt.Errorf("a disk image must be a file: %w", err)
	}
	head, tail := im.sectorAt(0), im.sectorAt(im.fileBytes-sector)
	if format == "" {
		if im.format = guessFormat(strings.ToLower(f.Name()), head, tail); im.format == "" {
			return nil, nil
		}
	}
	return im, im.checkSelfContained(head, tail)
}

// sectorAt returns zeros for what cannot be read, which is no format's header.
func (im *image) sectorAt(offset int64) []byte {
	b := make([]byte, sector)
	_, _ = im.file.ReadAt(b, offset)
	return b
}

// guessFormat goes by the first and last sector. Only its name shows that a file is raw: a truncated VHD would look the same.
func guessFormat(name string, head, tail []byte) string {
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case strings.HasSuffix(name, ".raw"), strings.HasSuffix(name, "-flat.vmdk"):
		return "raw"
	case begins(qcow2Magic):
		return "qcow2"
	case begins(vhdxMagic):
		return "vhdx"
	case begins(vmdkMagic), strings.HasSuffix(name, ".vmdk"):
		return "vmdk"
	case begins(vhdMagic), bytes.HasPrefix(tail, []byte(vhdMagic)), strings.HasSuffix(name, ".vhd"):
		return "vhd"
	case strings.HasSuffix(name, ".img"):
		return "raw"
	}
	return ""
}

// checkSelfContained refuses an image that refers to other files. It comes before qemu-img sees the image, because merely to inspect
// one, that opens the data files and extents that it names. And it would read a differencing VHD as if it had no parent.
func (im *image) checkSelfContained(head, tail []byte) error {
	const differencingVHD, externalDataFile = 4, 1 << 2
	be := binary.BigEndian
	switch im.format {
	case "qcow2":
		switch {
		case be.Uint64(head[8:]) != 0:
			return errBackingFile
		case be.Uint32(head[32:]) != 0:
			return errors.New("it is encrypted. Decrypt it with qemu-img convert")
		case be.Uint32(head[4:]) >= 3 && be.Uint64(head[72:])&externalDataFile != 0:
			return errExternalData
		}
	case "vhd":
		if !bytes.HasPrefix(tail, []byte(vhdMagic)) {
			return errors.New("it lacks the footer of a VHD, so it is truncated or of another format")
		}
		if be.Uint32(tail[60:]) == differencingVHD || bytes.HasPrefix(head, []byte(vhdMagic)) && be.Uint32(head[60:]) == differencingVHD {
			return errBackingFile
		}
	case "vmdk":
		if !bytes.HasPrefix(head, []byte(vmdkMagic)) {
			return errExternalData
		}
		_, _, err := readVMDKHeader(io.NewSectionReader(im.file, 0, im.fileBytes))
		return err
	}
	return nil // qemu-img refuses a VHDX with a parent
}

// openImages describes a VM with an image for each disk.
func (s *Source) openImages(ctx context.Context, images []*image) error {
	if len(images) == 0 || len(images) > maxDisks {
		return fmt.Errorf("an import needs from 1 to %d disk images", maxDisks)
	}
	name := filepath.Base(images[0].file.Name())
	s.Name, s.Type, s.NICs = guestName(strings.TrimSuffix(name, filepath.Ext(name))), xlcfg.TypeHVM, []NIC{{}}
	s.OnlyDisks = true
	for i, im := range images {
		if !slices.Contains(ImageFormats, im.format) {
			return fmt.Errorf("there is no format %q; use %s", im.format, strings.Join(ImageFormats, ", "))
		}
		if err := im.inspect(ctx); err != nil {
			return fmt.Errorf("%s: %w", im.file.Name(), err)
		}
		s.Disks = append(s.Disks, Disk{diskName(i), im.diskBytes})
		s.total.Add(im.fileBytes)
	}
	s.extract = func(ctx context.Context, files []*os.File) error {
		var before int64
		for i, im := range images {
			progress := func(share float64) { s.read.Store(before + int64(share*float64(im.fileBytes))) }
			if err := im.convert(ctx, files[i], progress); err != nil {
				return fmt.Errorf("%s: %w", im.file.Name(), err)
			}
			before += im.fileBytes
		}
		return nil
	}
	return nil
}
