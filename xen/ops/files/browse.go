package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// pageEntries bounds the time of a call, since each entry takes a command.
	pageEntries = 200
	// maxNamesBytes bounds the memory for the names in one folder.
	maxNamesBytes = 16 << 20
	maxDevices    = 256
)

// browser reads the file systems of a source through an appliance. It takes one call at a time. Paths are raw bytes here.
type browser struct {
	fish        *guestfish
	fileSystems map[string]fileSystem // by the escaped name
	mounted     string                // the one at the appliance's root, which absolute links refer to
}

type fileSystem struct {
	device string
	kind   string // as blkid(8) calls it; empty: not known
	label  string
	bytes  uint64
}

// boot gives the disks to the appliance, starts that, and finds the file systems.
func boot(ctx context.Context, fish *guestfish, disks *exports) (*browser, error) {
	for i, d := range disks.manifest.Disks {
		listener, err := fish.listen("disk" + strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		disks.serve(ctx, i, listener)
		options := []string{"", "readonly:true", "format:raw", "protocol:nbd", "server:unix:" + listener.Addr().String()}
		if d.SectorSize > 512 {
			options = append(options, "blocksize:"+strconv.Itoa(d.SectorSize))
		}
		if _, err := fish.call("add-drive", options...); err != nil {
			return nil, err
		}
	}
	if _, err := fish.call("run"); err != nil {
		return nil, fmt.Errorf("libguestfs cannot start its appliance. To see why, run libguestfs-test-tool. It says: %w", err)
	}
	devices, err := nameDevices(fish, disks)
	if err != nil {
		return nil, err
	}
	b := &browser{fish: fish, fileSystems: map[string]fileSystem{}}
	for device, name := range devices {
		if err := b.probe(device, escape(name)); err != nil {
			return nil, err
		}
	}
	_, err = fish.call("ping-daemon") // probe takes a crash for a device without a file system
	return b, err
}

// nameDevices returns the names of the devices that may have a file system. list-filesystems would fail for all if one is damaged.
func nameDevices(fish *guestfish, disks *exports) (map[string]string, error) {
	lists := map[string][]string{}
	for _, command := range []string{"list-devices", "list-partitions", "lvs", "list-md-devices"} {
		output, err := fish.call(command)
		if err != nil {
			return nil, err
		}
		lists[command] = strings.Fields(output)
	}
	if len(lists["list-devices"]) != len(disks.manifest.Disks) {
		return nil, errors.New("the appliance does not see all disks")
	}
	names := map[string]string{}
	for i, disk := range lists["list-devices"] {
		name := disks.manifest.Disks[i].Name
		names[disk] = name
		for _, partition := range lists["list-partitions"] {
			if strings.TrimRight(partition, "0123456789") == disk {
				names[partition] = name + strings.TrimPrefix(partition, disk)
				delete(names, disk)
			}
		}
	}
	for _, volume := range slices.Concat(lists["lvs"], lists["list-md-devices"]) {
		names[volume] = strings.ReplaceAll(strings.TrimPrefix(volume, "/dev/"), "/", ":")
	}
	if len(names) > maxDevices {
		return nil, fmt.Errorf("its disks have more than %d partitions and volumes", maxDevices)
	}
	return names, nil
}

// probe enters a device, unless it is known to have no files. One that cannot be probed stays, because it may be damaged.
func (b *browser) probe(device, name string) error {
	f := fileSystem{device: device}
	var err error
	if f.kind, err = b.optional("vfs-type", device); err != nil || f.kind == "swap" || strings.HasSuffix(f.kind, "_member") {
		return err
	}
	if f.kind != "" {
		if f.label, err = b.optional("vfs-label", device); err != nil {
			return err
		}
	}
	size, err := b.optional("blockdev-getsize64", device)
	f.bytes, _ = strconv.ParseUint(size, 10, 64) // or it stays 0
	b.fileSystems[name] = f
	return err
}

// optional is like call, but returns "" if only the command has failed.
func (b *browser) optional(command, argument string) (string, error) {
	output, err := b.fish.call(command, argument)
	if errors.As(err, new(commandError)) {
		return "", nil
	}
	return output, err
}

// enter mounts the file system of a path, and returns the path in the appliance.
func (b *browser) enter(full string) (string, error) {
	name, inside, _ := strings.Cut(full[1:], "/")
	name = escape(name)
	f, found := b.fileSystems[name]
	if !found {
		return "", refuse(connect.CodeNotFound, "a path begins with one of these file systems: /%s",
			strings.Join(slices.Sorted(maps.Keys(b.fileSystems)), ", /"))
	}
	if b.mounted != name {
		if err := b.mount(name, f); err != nil {
			return "", err
		}
	}
	return appliancePath("/" + inside), nil
}

// appliancePath keeps libguestfs from taking a path that begins with /dev/ for one of the appliance's own devices.
func appliancePath(absolute string) string { return "/." + absolute }

func (b *browser) mount(name string, f fileSystem) error {
	options := "ro"
	switch f.kind {
	case "":
		return refuse(connect.CodeFailedPrecondition, "%s has no file system that can be recognized. If it had one, that is damaged", name)
	case "crypto_LUKS", "BitLocker":
		return refuse(connect.CodeFailedPrecondition, "%s is encrypted. Restore or clone the VM, and read its files there", name)
	case "btrfs":
		options += ",subvolid=5" // the top level, which has all subvolumes
	}
	b.mounted = ""
	if _, err := b.fish.call("umount-all"); err != nil {
		return err
	}
	_, err := b.fish.call("mount-options", options, f.device, "/")
	if errors.As(err, new(commandError)) {
		return fmt.Errorf("the %s file system on %s is damaged, or not supported. Try an earlier snapshot or backup, or repair it in a copy "+
			"of the VM. libguestfs says: %w", escape(f.kind), name, err)
	} else if err != nil {
		return err
	}
	b.mounted = name
	return nil
}

// stat describes what is at a path of the appliance, and does not follow a link there.
func (b *browser) stat(at string) (*v1.FileEntry, error) {
	output, err := b.fish.call("lstatns", at)
	if err != nil {
		return nil, err
	}
	fields := map[string]int64{}
	for line := range strings.SplitSeq(output, "\n") {
		key, value, _ := strings.Cut(line, ": ")
		fields[key], _ = strconv.ParseInt(value, 10, 64) // or it stays 0
	}
	entry := &v1.FileEntry{Name: escape(path.Base(at)), Kind: v1.FileEntry_SPECIAL}
	if modified := timestamppb.New(time.Unix(fields["st_mtime_sec"], 0)); modified.IsValid() { // JSON cannot express any other
		entry.Modified = modified
	}
	switch fields["st_mode"] & syscall.S_IFMT {
	case syscall.S_IFREG:
		entry.Kind, entry.Bytes = v1.FileEntry_FILE, uint64(fields["st_size"])
	case syscall.S_IFDIR:
		entry.Kind = v1.FileEntry_FOLDER
	case syscall.S_IFLNK:
		target, err := b.optional("readlink", at)
		entry.Kind, entry.Detail = v1.FileEntry_LINK, fmt.Sprintf("%.500s", escape(target))
		return entry, err
	}
	return entry, nil
}

// resolve returns a path of the appliance without links, and what is there.
func (b *browser) resolve(full string) (string, *v1.FileEntry, error) {
	at, err := b.enter(full)
	if err != nil {
		return "", nil, err
	}
	at, err = b.fish.call("realpath", at)
	if failure, is := errors.AsType[commandError](err); is {
		if strings.HasSuffix(string(failure), "No such file or directory") || strings.HasSuffix(string(failure), "Not a directory") {
			return "", nil, refuse(connect.CodeNotFound, "%s does not exist, or is a link to nothing in its file system", escape(full))
		}
	}
	var entry *v1.FileEntry
	if err == nil {
		at = appliancePath(at)
		entry, err = b.stat(at)
	}
	return at, entry, unreadable(full, err)
}

// unreadable explains an error, which may be nil, of a command that reads from a mounted file system.
func unreadable(full string, err error) error {
	if errors.As(err, new(commandError)) {
		return fmt.Errorf("%s cannot be read, so its file system may be damaged. libguestfs says: %w", escape(full), err)
	}
	return err
}

// list returns the page of a folder that follows a name.
func (b *browser) list(full, after string) (*v1.FilesResponse, error) {
	if full == "/" {
		return b.listFileSystems(), nil
	}
	at, entry, err := b.resolve(full)
	if err != nil {
		return nil, err
	}
	if entry.Kind != v1.FileEntry_FOLDER {
		entry.Name = escape(path.Base(full))
		return &v1.FilesResponse{Entries: []*v1.FileEntry{entry}}, nil
	}
	var names nameBuffer
	if err := b.fish.stream(&names, "ls0", at); names.overflow {
		return nil, refuse(connect.CodeFailedPrecondition, "%s has too many entries to list. Name one of them, or download it all", escape(full))
	} else if err != nil {
		return nil, unreadable(full, err)
	}
	page := &v1.FilesResponse{Folder: true}
	for _, name := range names.after(after) {
		if page.More = len(page.Entries) == pageEntries; page.More {
			break
		}
		entry, err := b.stat(at + "/" + name)
		if errors.As(err, new(commandError)) {
			entry = &v1.FileEntry{Name: escape(name), Kind: v1.FileEntry_UNREADABLE, Detail: err.Error()}
		} else if err != nil {
			return nil, err
		}
		page.Entries = append(page.Entries, entry)
	}
	return page, nil
}

func (b *browser) listFileSystems() *v1.FilesResponse {
	page := &v1.FilesResponse{Folder: true}
	for _, name := range slices.Sorted(maps.Keys(b.fileSystems)) {
		f := b.fileSystems[name]
		detail := fmt.Sprintf("%.500s", escape(strings.TrimSpace(f.kind+" "+f.label)))
		page.Entries = append(page.Entries, &v1.FileEntry{Name: name, Kind: v1.FileEntry_FILE_SYSTEM, Bytes: f.bytes, Detail: detail})
	}
	return page
}

// nameBuffer collects the names in a folder, each of which ends with NUL.
type nameBuffer struct {
	names    bytes.Buffer
	overflow bool
}

func (n *nameBuffer) Write(b []byte) (int, error) {
	if n.overflow = n.names.Len()+len(b) > maxNamesBytes; n.overflow {
		return 0, io.ErrShortBuffer
	}
	return n.names.Write(b)
}

// after returns the names that follow one, sorted.
func (n *nameBuffer) after(last string) (names []string) {
	for name := range strings.SplitSeq(n.names.String(), "\x00") {
		if name > last && name != "." && name != ".." && !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// get writes a file, or a folder as a tar stream.
func (b *browser) get(full string, to io.Writer) (*v1.FilesResponse, error) {
	if full == "/" {
		return nil, refuse(connect.CodeInvalidArgument, "name a file system, or a file or folder in one")
	}
	at, entry, err := b.resolve(full)
	switch {
	case err != nil:
		return nil, err
	case entry.Kind == v1.FileEntry_FOLDER && strings.Contains(at, "\n"):
		// libguestfs 1.48 drops that character when it calls tar, and so may send another folder.
		return nil, refuse(connect.CodeFailedPrecondition, "the path of %s has a line feed. Download a folder above that, or single files", escape(full))
	case entry.Kind == v1.FileEntry_FOLDER:
		// The appliance has users of its own, so their names would be wrong.
		err = b.fish.stream(to, "tar-out", at, "numericowner:true", "xattrs:true", "acls:true")
		return &v1.FilesResponse{Folder: true}, unreadable(full, err)
	case entry.Kind != v1.FileEntry_FILE:
		return nil, refuse(connect.CodeFailedPrecondition, "%s is neither a file nor a folder", escape(full))
	}
	data := &countingWriter{Writer: to}
	if err = b.fish.stream(data, "download", at); err == nil && uint64(data.bytes) != entry.Bytes {
		err = commandError(fmt.Sprintf("it has %d bytes in place of %d", data.bytes, entry.Bytes))
	}
	return &v1.FilesResponse{}, unreadable(full, err)
}
