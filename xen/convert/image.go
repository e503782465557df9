package convert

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

	"holdfast/xen/hypervisor/xlcfg"
)

// ImageFormats are the formats of disk images.
var ImageFormats = []string{"qcow2", "vhd", "vhdx", "vmdk", "raw"}

// image is a disk image. qemu-img is always told its format: left to guess, it would believe a header that a guest wrote to a raw disk.
type image struct {
	file      *os.File
	format    string
	fileBytes int64
	diskBytes int64
	vhdBytes  int64 // the size that the footer of a VHD states; 0 if its geometry counts

	isExtent bool  // it is one of the files of a disk
	at       int64 // where it then begins in that
	// descriptor is one of our own that names only this file. qemu-img does not open a sparse extent without one.
	descriptor *os.File
	limit      int64 // only so many bytes of its disk are read; 0: all
}

const (
	qcow2Magic = "QFI\xfb"
	vhdMagic   = "conectix"
	vhdxMagic  = "vhdxfile"
	// The files in which ESXi keeps what was written after a snapshot.
	vmfsSparseMagic = "COWD"
	seSparseMagic   = "\xbe\xba\xfe\xca"
)

// differencingVHD is the disk type in the footer of a VHD that has a parent.
const differencingVHD = 4

// detectImage returns the image in a file, or nil if the file is something else. An empty format is found out.
func detectImage(f *os.File, format string) (*image, error) {
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, errors.New("it is a directory. Name the archive, the .ovf or .vmx file, or the disk images")
	case info.Mode().Type()&^fs.ModeDevice != 0 && format == "": // a pipe
		return nil, nil
	case info.Mode()&fs.ModeDevice != 0 && format == "":
		return nil, errors.New("it is a device, to which its guest may have written the header of any format. Name the format, such as --format raw")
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
	if im.format == "vhd" {
		im.vhdBytes = vhdSize(tail)
	}
	return im, im.checkSelfContained(head, tail)
}

// vhdSize returns the current size in a VHD's footer. It returns 0 for an image of Virtual PC, which alone showed its guests a disk of
// the size of the geometry. That is rounded down, so with any other creator it would cut off the end of the disk.
func vhdSize(footer []byte) int64 {
	if string(footer[28:32]) == "vpc " {
		return 0
	}
	return int64(binary.BigEndian.Uint64(footer[48:]))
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
	case strings.HasSuffix(name, ".vhd") && bytes.HasPrefix(tail, []byte(vhdMagic)): // a fixed one begins with the guest's data
		return "vhd"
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

// extensions are those with which a name confirms what its file seems to be.
var extensions = map[string][]string{
	"qcow2": {".qcow2", ".qcow"}, "vhd": {".vhd", ".avhd"}, "vhdx": {".vhdx", ".avhdx"}, "vmdk": {".vmdk"},
	archiveFormat: {".xva", ".ova", ".tar", ".tgz", ".gz", ".zst"},
}

const archiveFormat = "an archive"

// checkGuess notes a problem if only its contents show the format of a file. It could as well be a raw disk whose guest has written them.
func (vm *VM) checkGuess(path, format string) {
	if format != "raw" && !slices.Contains(extensions[format], strings.ToLower(filepath.Ext(path))) {
		vm.problem("%s seems to be %s, but its name does not say so, and a guest can write the same to a raw disk. "+
			"Rename it to end in %s or .raw.", path, format, extensions[format][0])
	}
}

// checkSelfContained refuses an image that refers to other files. It comes before qemu-img sees the image, because merely to inspect
// one, that opens the data files and extents that it names. And it would read a differencing VHD as if it had no parent.
func (im *image) checkSelfContained(head, tail []byte) error {
	const externalDataFile = 1 << 2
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
			return errParentDisk
		}
	case "vmdk":
		if !bytes.HasPrefix(head, []byte(vmdkMagic)) {
			return im.explainVMDKPart()
		}
		_, _, err := readVMDKHeader(io.NewSectionReader(im.file, 0, im.fileBytes))
		return err
	}
	return nil // qemu-img refuses a VHDX with a parent
}

// explainVMDKPart refuses a descriptor in a file of its own, or an extent. The -flat.vmdk file of a snapshot has the data from before it.
func (im *image) explainVMDKPart() error {
	start := make([]byte, min(im.fileBytes, maxDescriptorSectors*sector))
	_, _ = im.file.ReadAt(start, 0) // it is refused either way
	if vmdkParent.Match(start) || bytes.HasPrefix(start, []byte(vmfsSparseMagic)) || bytes.HasPrefix(start, []byte(seSparseMagic)) {
		return errSnapshot
	}
	if snapshot := snapshotBeside(im.file.Name()); snapshot != "" {
		return fmt.Errorf("it lacks all that was written since its snapshot %.80q. %s", snapshot, snapshotAdvice)
	}
	return errExternalData
}

// openImages describes a VM with an image for each disk.
func (s *Source) openImages(ctx context.Context, images []*image) error {
	if len(images) == 0 || len(images) > maxDisks {
		return fmt.Errorf("an import needs from 1 to %d disk images", maxDisks)
	}
	name := filepath.Base(images[0].file.Name())
	s.Name, s.Type, s.NICs = guestName(strings.TrimSuffix(name, filepath.Ext(name))), xlcfg.TypeHVM, []NIC{{}}
	s.OnlyDisks = true
	var disks [][]*image
	for _, im := range images {
		if !slices.Contains(ImageFormats, im.format) {
			return fmt.Errorf("there is no format %q; use %s", im.format, strings.Join(ImageFormats, ", "))
		}
		if err := im.inspect(ctx); err != nil {
			return fmt.Errorf("%s: %w", im.file.Name(), err)
		}
		s.checkBeside(im)
		disks = append(disks, []*image{im})
	}
	start, err := images[0].readStart(ctx, gptBytes)
	if err != nil {
		return fmt.Errorf("%s: %w", images[0].file.Name(), err)
	}
	s.UEFI = needsUEFI(start)
	s.useImages(disks)
	return nil
}

// useImages adds a disk for each list of inspected images, which lie one after the other in it.
func (s *Source) useImages(disks [][]*image) {
	for i, parts := range disks {
		last := parts[len(parts)-1]
		s.Disks = append(s.Disks, Disk{diskName(i), last.at + last.diskBytes})
		for _, im := range parts {
			s.total.Add(im.fileBytes)
		}
	}
	s.extract = func(ctx context.Context, files []*os.File) error {
		var before int64
		for i, parts := range disks {
			for _, im := range parts {
				progress := func(share float64) { s.read.Store(before + int64(share*float64(im.fileBytes))) }
				if err := im.convert(ctx, files[i], progress); err != nil {
					return fmt.Errorf("%s: %w", im.file.Name(), err)
				}
				before += im.fileBytes
			}
		}
		return nil
	}
}
