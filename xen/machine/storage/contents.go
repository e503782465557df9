package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"holdfast/xen/machine/program"
)

// noReplay has the file systems that are searched for copies, with the mount options that leave their journals alone.
var noReplay = map[string]string{
	"ext2": "", "ext3": ",noload", "ext4": ",noload", "xfs": ",norecovery,nouuid",
}

// View calls read with the directory at which the volume is mounted read-only.
func (v Volume) View(run program.Runner, read func(dir string) error) error {
	return v.view(run, 0, read)
}

func (v Volume) view(run program.Runner, offset int64, read func(dir string) error) error {
	dir, err := os.MkdirTemp("", "holdfast-view-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	// A read-only loop device refuses even the writes that a read-only mount makes.
	options := fmt.Sprintf("ro,nodev,noexec,loop,offset=%d%s", offset, noReplay[v.Type])
	if err := run.Do("mount", "-t", v.Type, "-o", options, v.Path, dir); err != nil {
		return err
	}
	return errors.Join(read(dir), run.Do("umount", dir))
}

// claim has some fields of an entry in claims.json, which xen/FORMATS.md describes.
type claim struct{ VM, State, Path, Identity string }

// stateFolders are where the daemon's state directory is, depending on where the file system was mounted.
var stateFolders = []string{"var/lib/holdfast", "lib/holdfast", "holdfast", "."}

// search records what Holdfast has stored in the volume's file system, which is mounted at dir.
func (v *Volume) search(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	files := root.FS()
	top, err := fs.ReadDir(files, ".")
	if err != nil {
		return err
	}
	if receipt, err := fs.ReadFile(files, ReceiptFile[1:]); err == nil {
		v.Installed, v.Receipt = true, string(receipt)
	}
	folders := []string{"."}
	for _, state := range stateFolders {
		folders = append(folders, path.Join(state, "disks"))
		v.searchState(files, state)
	}
	for _, entry := range top {
		if entry.IsDir() {
			folders = append(folders, entry.Name())
		}
	}
	for _, folder := range folders {
		vms := copiesIn(files, folder)
		if len(vms) > 0 && v.Folder == "" {
			v.Folder = path.Join("/", folder)
		}
		v.VMs = append(v.VMs, vms...)
	}
	v.VMs = sortedSet(v.VMs)
	return nil
}

// searchState reads a state directory, if it exists. Its claims lead to the images that VMs have brought with them.
func (v *Volume) searchState(files fs.FS, state string) {
	if exists(files, state, "identity.json") {
		v.Installed = true
	}
	if !exists(files, state, "claims.json") {
		return
	}
	var table struct{ Claims []claim }
	text, err := fs.ReadFile(files, path.Join(state, "claims.json"))
	if err != nil || json.Unmarshal(text, &table) != nil {
		v.Doubt = "its list of VMs' disks cannot be read"
	}
	for _, c := range table.Claims {
		if c.State == "handed-back" {
			continue
		}
		v.claims = append(v.claims, c)
		if exists(files, ".", c.Path) {
			v.VMs = append(v.VMs, c.VM)
		}
	}
}

// copiesIn returns the VMs that have a copy or imported disks in a directory.
func copiesIn(files fs.FS, folder string) (vms []string) {
	entries, _ := fs.ReadDir(files, folder) // most candidates do not exist
	for _, entry := range entries {
		name := entry.Name()
		setAside := strings.Contains(name, ".released") || strings.HasSuffix(name, ".removed")
		if entry.IsDir() && (setAside || exists(files, folder, name, "marks") || exists(files, folder, name, "record")) {
			if unescaped, err := url.PathUnescape(name); err == nil {
				name = unescaped
			}
			vms = append(vms, name)
		}
	}
	imports, _ := fs.ReadDir(files, path.Join(folder, ".imported"))
	for _, entry := range imports {
		if id := strings.LastIndexByte(entry.Name(), '-'); id > 0 {
			vms = append(vms, entry.Name()[:id])
		}
	}
	return vms
}

func exists(files fs.FS, elements ...string) bool {
	info, err := fs.Stat(files, path.Join(elements...))
	return err == nil && info.Mode().IsRegular()
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// protectRelated protects volumes because of what is on others. A VM's own device has only the guest's data, and its claim may have
// been lost with the system disk. So on a machine that has had VMs, all data that Holdfast does not recognize may be theirs.
// claims are those of the running system.
func protectRelated(disks []Disk, claims ...claim) {
	var vms []string
	unsearched := false
	arrayFolders, arrayContents := map[string]string{}, map[string]Volume{}
	for _, d := range disks {
		for _, v := range d.Volumes {
			vms = append(vms, v.VMs...)
			claims = append(claims, v.claims...)
			if v.Array != "" && v.Folder != "" {
				arrayFolders[v.Array] = v.Folder
			}
			if v.Array != "" && v.UUID != "" {
				arrayContents[v.Array] = v
			}
			unsearched = unsearched || v.striped && v.Folder != ""
		}
	}
	for _, c := range claims {
		vms = append(vms, c.VM)
	}
	vms = sortedSet(vms)
	if len(vms) == 0 && unsearched {
		vms = []string{"a VM"}
	}
	for i := range disks {
		d := &disks[i]
		if d.Blank() && slices.ContainsFunc(claims, d.matches) { // a guest need not write to the ends of its disk
			d.Volumes = []Volume{{Path: d.Path}}
		}
		for j := range d.Volumes {
			v := &d.Volumes[j]
			if v.Folder == "" {
				v.Folder = arrayFolders[v.Array]
			}
			if contents, known := arrayContents[v.Array]; known && v.UUID == "" {
				v.Type, v.UUID = contents.Type, contents.UUID
			}
			if len(vms) > 0 && !v.protected() && !v.replaceable() {
				v.Doubt = "may be a disk of " + strings.Join(vms, " or ")
			}
		}
	}
}

func (d Disk) matches(c claim) bool {
	return c.Path == d.Path || d.Serial != "" && strings.Contains(c.Identity+" "+c.Path, d.Serial)
}
