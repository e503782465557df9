package drives

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
	"holdfast/xen/machine/storage/storagetest"
)

type files = storagetest.Files

const copiesFolder = "/var/lib/holdfast/disks"

var errCut = errors.New("power cut")

// host is a system in a directory, whose disks are loop devices. md is modelled in its sysfs, and the boot loader is only recorded.
type host struct {
	t       *testing.T
	root    string
	disks   []string
	changes []string                 // the modelled programs that have changed something, with their input
	smart   func(disk string) string // the output of smartctl
	cut     func(command string) bool
}

func newHost(t *testing.T) *host {
	h := &host{t: t, root: t.TempDir()}
	h.write(files{"/proc/mounts": "", copiesFolder + "/.hidden": ""})
	require.NoError(t, os.Symlink("/dev", h.root+"/dev"))
	t.Cleanup(func() { _ = program.Runner(program.Exec).Do("umount", "--lazy", h.root+copiesFolder) }) // few tests mount it
	return h
}

func (h *host) write(f files) { f.WriteTo(h.t, h.root) }

func (h *host) read(name string) string {
	text, _ := os.ReadFile(h.root + name)
	return string(text)
}

func (h *host) system(dryRun bool) *hostprep.System {
	return &hostprep.System{Root: h.root, Run: h.run, Out: io.Discard, DryRun: dryRun}
}

func (h *host) plug(gib int64) string {
	disk := storagetest.NewDisk(h.t, gib)
	h.disks = append(h.disks, disk)
	return disk
}

func (h *host) unplug(disk string) {
	h.disks = slices.DeleteFunc(h.disks, func(d string) bool { return d == disk })
	links, _ := filepath.Glob(h.root + "/sys/block/md*/md/dev-" + filepath.Base(disk) + "p*/block")
	for _, link := range links {
		require.NoError(h.t, os.Remove(link))
	}
}

// partition gives a disk the installer's table, with a system of 1 GiB.
func (h *host) partition(disk string, system, copies bool) string {
	script := "label: gpt\n"
	if system {
		script += "name=holdfast-bios, size=1MiB\nname=holdfast-efi, size=512MiB\nname=holdfast-system, size=1GiB\n"
	}
	if copies {
		script += disk + "p4: name=holdfast-copies\n"
	}
	_, err := program.Exec(script, "sfdisk", "--quiet", disk)
	require.NoError(h.t, err)
	storagetest.Run(h.t, "partx", "--update", "--nr", "1:4", disk)
	return disk
}

// array models one with two slots, which is mounted.
func (h *host) array(name, level, point string, members ...string) {
	var bytes int64
	_, err := fmt.Sscan(storagetest.Run(h.t, "blockdev", "--getsize64", members[0]), &bytes)
	require.NoError(h.t, err)
	used := bytes - 1<<20
	h.write(files{"/proc/mounts": h.read("/proc/mounts") + "/dev/" + name + " " + point + " any rw 0 0\n", "/sys/block/" + name + "/size": fmt.Sprint(used / 512)})
	h.set(name, files{
		"level": level, "array_state": "clean", "raid_disks": "2", "degraded": fmt.Sprint(2 - len(members)), "sync_action": "idle",
		"sync_completed": "none", "reshape_position": "none", "component_size": fmt.Sprint(used >> 10),
	})
	for slot, path := range members {
		h.setMember(name, path, "in_sync", fmt.Sprint(slot))
	}
	if point == copiesFolder { // its device has to exist
		require.NoError(h.t, os.Remove(h.root+"/dev"))
		h.write(files{"/dev/" + name: ""})
	}
}

func (h *host) set(array string, attributes files) {
	attributes.WriteTo(h.t, h.root+"/sys/block/"+array+"/md/")
}

func (h *host) setMember(array, path, state, slot string) {
	folder := "dev-" + filepath.Base(path)
	h.set(array, files{folder + "/state": state, folder + "/slot": slot, folder + "/offset": "2048", folder + "/block": ""})
}

// mirrored returns a host whose system and copies share two disks of 3 GiB.
func mirrored(t *testing.T) (h *host, a, b string) {
	h = newHost(t)
	a, b = h.partition(h.plug(3), true, true), h.partition(h.plug(3), true, true)
	h.array("md2", "raid1", "/boot/efi", a+"p2", b+"p2")
	h.array("md3", "raid1", "/", a+"p3", b+"p3")
	h.array("md4", "raid1", copiesFolder, a+"p4", b+"p4")
	return h, a, b
}

func (h *host) run(input, name string, args ...string) (string, error) {
	command := strings.Join(append([]string{name}, args...), " ")
	if h.cut != nil && h.cut(command) {
		return "", errCut
	}
	switch {
	case name == "lsblk":
		return h.lsblk(args)
	case name == "timeout" && h.smart == nil:
		return "", errors.New("smartctl is not installed")
	case name == "timeout":
		return h.smart(args[len(args)-1]), nil
	case command == "efibootmgr --verbose":
		return h.read("/firmware"), nil
	case name == "xfs_growfs" && h.read("/xfs") != "" && args[0] == "-n":
		return h.read("/xfs"), nil
	case name == "xfs_growfs" && h.read("/xfs") == "":
		return program.Exec("", name, args[0], h.root+copiesFolder)
	case command == "mount "+copiesFolder:
		source := strings.Fields(h.read("/etc/fstab"))[6]
		device, _, _ := strings.Cut(storagetest.Run(h.t, "blkid", append([]string{"-c", "/dev/null", "-o", "device", "-t", source}, h.partitions()...)...), "\n")
		h.write(files{"/proc/mounts": device + " " + copiesFolder + " xfs rw 0 0\n"})
		return program.Exec("", "mount", device, h.root+copiesFolder)
	case command == "umount --lazy "+copiesFolder:
		h.write(files{"/proc/mounts": ""})
		return program.Exec("", "umount", "--lazy", h.root+copiesFolder)
	case name == "sfdisk" && slices.Contains(args, "--wipe=always"):
		// A host's kernel reads a new table at once. That of a test may not know GPT.
		defer storagetest.Run(h.t, "partx", "--update", "--nr", "1:4", args[len(args)-1])
		return program.Exec(input, name, args...)
	case slices.Contains([]string{"blkid", "mount", "umount", "sfdisk", "partx", "wipefs", "mkfs.xfs", "udevadm"}, name):
		return program.Exec(input, name, args...)
	case name == "mdadm":
		h.mdadm(args)
	case name == "efibootmgr":
		h.write(files{"/firmware": strings.ToLower(storagetest.Run(h.t, "sfdisk", "--part-uuid", args[2], args[4]))})
	}
	h.changes = append(h.changes, strings.TrimSpace(command+" "+input))
	return "", nil
}

func (h *host) partitions() (paths []string) {
	for _, disk := range h.disks {
		paths = append(paths, disk+"p4")
	}
	return paths
}

// lsblk presents the host's loop devices as its drives, with the modelled arrays on them.
func (h *host) lsblk(args []string) (string, error) {
	if !strings.HasPrefix(args[len(args)-1], "/dev/") {
		args = append(args, h.disks...)
	}
	output, err := program.Exec("", "lsblk", args...)
	var list struct{ BlockDevices []storage.Device }
	if err := errors.Join(err, json.Unmarshal([]byte(output), &list)); err != nil {
		return "", err
	}
	for i := range list.BlockDevices {
		d := &list.BlockDevices[i]
		d.Type, d.Model, d.Serial = "disk", "Model", "S-"+d.Name
		for j, partition := range d.Children {
			for line := range strings.Lines(h.read("/proc/mounts")) {
				mount := strings.Fields(line)
				if name := filepath.Base(mount[0]); h.read("/sys/block/"+name+"/md/dev-"+partition.Name+"/state") != "" {
					d.Children[j].Children = []storage.Device{{Name: name, Path: mount[0], Type: "raid1", Mountpoint: mount[1]}}
				}
			}
		}
	}
	text, err := json.Marshal(list)
	return string(text), err
}

func (h *host) mdadm(args []string) {
	if args[0] == "--grow" {
		if slots, is := strings.CutPrefix(args[2], "--raid-devices="); is {
			array := filepath.Base(args[1])
			h.set(array, files{"raid_disks": slots + " (2)", "reshape_position": "0"})
			members, _ := filepath.Glob(h.root + "/sys/block/" + array + "/md/dev-*/slot")
			for slot, file := range members {
				require.NoError(h.t, os.WriteFile(file, fmt.Append(nil, slot), 0o644))
			}
		}
		return
	}
	array := filepath.Base(args[0])
	folder := "/sys/block/" + array + "/md/"
	switch args[1] {
	case "--add":
		require.FileExists(h.t, "/sys/class/block/"+filepath.Base(args[2])+"/size")
		h.setMember(array, args[2], "spare", "none")
	case "--replace":
		h.setMember(array, args[2], "in_sync,want_replacement", "1")
		h.setMember(array, args[4], "replacement", "1")
	case "--remove":
		members, _ := filepath.Glob(h.root + folder + "dev-*")
		for _, member := range members {
			if _, err := os.Stat(member + "/block"); err != nil || h.read(folder+filepath.Base(member)+"/state") == "faulty" {
				require.NoError(h.t, os.RemoveAll(member))
				h.set(array, files{"degraded": "1"})
			}
		}
	}
}

// use runs a dry run, and then the job with its revision.
func (h *host) use(r *v1.UseDisks) string {
	h.t.Helper()
	before := len(h.changes)
	dry := Use(h.system(true), r)
	require.Empty(h.t, dry.Error)
	require.Len(h.t, h.changes, before)
	r.Revision = dry.Revision
	done := Use(h.system(false), r)
	require.Empty(h.t, done.Error)
	require.Equal(h.t, dry.Text, done.Text)
	return done.Text
}

// useWithCuts interrupts each attempt at the first change that no earlier one was interrupted at, until one is complete.
func (h *host) useWithCuts(r *v1.UseDisks) {
	h.t.Helper()
	r.Revision = Use(h.system(true), r).Revision
	seen := map[string]bool{}
	h.cut = func(command string) bool {
		reads := []string{"lsblk", "blkid", "sfdisk --json", "sfdisk --part-uuid", "mount -t", "umount /", "xfs_growfs -n", "udevadm", "efibootmgr"}
		if seen[command] || slices.ContainsFunc(reads, func(prefix string) bool { return strings.HasPrefix(command, prefix) }) {
			return false
		}
		seen[command] = true
		return true
	}
	defer func() { h.cut = nil }()
	for {
		response := Use(h.system(false), r)
		if response.Error != errCut.Error() {
			require.Empty(h.t, response.Error)
			return
		}
		require.False(h.t, response.Unchanged)
	}
}

func (h *host) refuses(reason string, r *v1.UseDisks) {
	h.t.Helper()
	response := Use(h.system(false), r)
	require.Contains(h.t, response.Error, reason)
	require.True(h.t, response.Unchanged)
}

func (h *host) describe() *v1.Machine {
	m := &v1.Machine{}
	require.NoError(h.t, Describe(h.system(false), m))
	return m
}

// table returns the numbers, sizes and names of a disk's partitions.
func (h *host) table(disk string) string {
	return strings.Join(strings.Fields(storagetest.Run(h.t, "partx", "--noheadings", "--output", "NR,SIZE,NAME", disk)), " ")
}
