package convert

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// In a VM's folder, a disk is a monolithic sparse VMDK, or a descriptor with a list of extents. Those are opened here, one by one, so that
// qemu-img never follows a name.

// vmFolder is the folder of a .vmx file.
type vmFolder struct {
	source *Source
	path   string
	opened map[string]bool
}

// maxExtents is enough for the largest disk that VMware splits.
const maxExtents = 1024

var (
	extentLine = regexp.MustCompile(`(?m)^[ \t]*(?:RW|RDONLY|NOACCESS)\b.*$`)
	// The size in sectors, the type, the file and the offset in it.
	extentFields = regexp.MustCompile(`^\s*\w+\s+(\d+)\s+(\w+)(?:\s+"(.*)"(?:\s+(\d+))?)?`)
)

// open opens a file of the folder, by the last element of a path that may be from Windows or from a datastore.
func (v *vmFolder) open(name string) (*os.File, error) {
	name = path.Base(strings.ReplaceAll(name, `\`, "/"))
	if v.opened[name] {
		return nil, fmt.Errorf("the VM uses two files named %.80q. Rename one of them, and correct the file that names it", name)
	}
	v.opened[name] = true
	switch info, err := os.Lstat(filepath.Join(v.path, name)); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%.80q is missing. Copy it into the folder of the .vmx file", name)
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%.80q is a link or a special file", name)
	}
	f, err := os.OpenInRoot(v.path, name)
	if err == nil {
		v.source.closers = append(v.source.closers, f)
	}
	return f, err
}

// openDisk returns the inspected images that make up a disk, in their order.
func (v *vmFolder) openDisk(ctx context.Context, name string) ([]*image, error) {
	f, err := v.open(name)
	if err != nil {
		return nil, err
	}
	if strings.ContainsAny(name, `/\`) && !isSameFile(f, name) {
		v.source.problem("The VM had a disk at %.200q. Make sure that %s is a present copy of that.", name, f.Name())
	}
	v.source.checkBeside(&image{file: f, format: "vmdk"})
	whole, err := detectImage(f, "vmdk")
	if whole != nil && strings.HasPrefix(string(whole.sectorAt(0)), vmdkMagic) {
		if err != nil {
			return nil, err
		}
		return []*image{whole}, whole.inspect(ctx)
	}
	descriptor, err := readText(f)
	switch lines := extentLine.FindAllString(descriptor, maxExtents+1); {
	case err != nil:
		return nil, fmt.Errorf("%.80q: %w", name, err)
	case vmdkParent.MatchString(descriptor):
		return nil, errSnapshot
	case len(lines) == 0 || len(lines) > maxExtents:
		return nil, fmt.Errorf("%.80q is no VMDK descriptor with 1 to %d extents", name, maxExtents)
	default:
		return v.openExtents(ctx, lines)
	}
}

// isSameFile reports whether an absolute path leads to an open file.
func isSameFile(f *os.File, name string) bool {
	opened, errOpened := f.Stat()
	named, errNamed := os.Stat(name)
	return filepath.IsAbs(name) && errOpened == nil && errNamed == nil && os.SameFile(opened, named)
}

func (v *vmFolder) openExtents(ctx context.Context, lines []string) (parts []*image, err error) {
	var at int64
	for _, line := range lines {
		part, err := v.openExtent(ctx, line)
		if err != nil {
			return nil, fmt.Errorf("the extent %.100q: %w", strings.TrimSpace(line), err)
		}
		part.isExtent, part.at = true, at
		at += part.diskBytes
		parts = append(parts, part)
	}
	return parts, nil
}

func (v *vmFolder) openExtent(ctx context.Context, line string) (*image, error) {
	fields := extentFields.FindStringSubmatch(line)
	if fields == nil {
		return nil, errVMDK
	}
	size, format := quantity(fields[1], "byte * 512"), "raw"
	switch kind := fields[2]; {
	case size == 0 || size > maxDiskBytes:
		return nil, errVMDK
	case kind == "SPARSE":
		format = "vmdk"
	case kind == "VMFSRDM", kind == "VMFSRAW":
		return nil, errors.New("it maps a raw device. Convert that to a virtual disk with vmkfstools -i")
	case kind != "FLAT" && kind != "VMFS", quantity(fields[4], "") != 0:
		return nil, errors.New("only whole flat and sparse files are read. Make a single file with qemu-img convert, and import that")
	}
	f, err := v.open(fields[3])
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	im := &image{file: f, format: format, fileBytes: info.Size()}
	if format == "vmdk" {
		if err := v.describeSparseExtent(im, size); err != nil {
			return nil, err
		}
	}
	if err := im.inspect(ctx); err != nil {
		return nil, err
	}
	if im.diskBytes != size || format == "raw" && im.fileBytes != size {
		return nil, fmt.Errorf("its file has %d bytes of the disk instead of %d, so it is truncated or belongs to another disk", im.diskBytes, size)
	}
	return im, nil
}

func (v *vmFolder) describeSparseExtent(im *image, size int64) (err error) {
	var h vmdkHeader
	_, _ = binary.Decode(im.sectorAt(0), binary.LittleEndian, &h) // a sector is long enough
	// With a capacity of 0, qemu-img would open the files of an embedded descriptor.
	if string(h.Magic[:]) != vmdkMagic || h.Capacity != uint64(size/sector) {
		return errVMDK
	}
	if im.descriptor, err = namelessFile(); err != nil {
		return err
	}
	v.source.closers = append(v.source.closers, im.descriptor)
	const text = "# Disk DescriptorFile\nversion=1\nCID=0\nparentCID=ffffffff\ncreateType=\"twoGbMaxExtentSparse\"\nRW %d SPARSE %q\n"
	_, err = fmt.Fprintf(im.descriptor, text, h.Capacity, extentPath)
	return err
}
