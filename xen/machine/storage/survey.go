package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/machine/program"
)

// Device is a node of lsblk's tree.
type Device struct {
	Path, Type, Model, Serial, WWN, Mountpoint string
	Name                                       string `json:"kname"` // in sysfs
	Size                                       int64
	ReadOnly                                   bool  `json:"ro"`
	SectorBytes                                int64 `json:"log-sec"`
	Children                                   []Device
}

// ListDevices runs lsblk with some further arguments.
func ListDevices(run program.Runner, args ...string) ([]Device, error) {
	options := []string{"--json", "--bytes", "--output", "NAME,KNAME,PATH,TYPE,MODEL,SERIAL,WWN,MOUNTPOINT,SIZE,RO,LOG-SEC"}
	output, err := run("", "lsblk", append(options, args...)...)
	if err != nil {
		return nil, err
	}
	var list struct{ BlockDevices []Device }
	if err := json.Unmarshal([]byte(output), &list); err != nil {
		return nil, fmt.Errorf("read the output of lsblk: %w", err)
	}
	return list.BlockDevices, nil
}

func (b Device) mounted() bool {
	return b.Mountpoint != "" || slices.ContainsFunc(b.Children, Device.mounted)
}

// Tree returns the device, and all that are built on it.
func (b Device) Tree() []Device {
	tree := []Device{b}
	for _, child := range b.Children {
		tree = append(tree, child.Tree()...)
	}
	return tree
}

// Disk returns the device as a disk whose contents are not known.
func (b Device) Disk() Disk {
	return Disk{Path: b.Path, Model: strings.TrimSpace(b.Model), Serial: strings.TrimSpace(b.Serial), Bytes: b.Size, SectorBytes: b.SectorBytes}
}

// sameDrive reports whether two devices are paths to one drive. The namespaces of an NVMe drive share a serial number, and some cheap
// drives share a WWN, so neither may differ.
func (b Device) sameDrive(other Device) bool {
	agree := func(x, y string) bool { return x == y || x == "" || y == "" }
	identified := b.Serial != "" && b.Serial == other.Serial || b.WWN != "" && b.WWN == other.WWN
	return b.Path != other.Path && identified && b.Size == other.Size && agree(b.Serial, other.Serial) && agree(b.WWN, other.WWN)
}

// Drives returns the paths of this machine's disks and optical drives.
func Drives(run program.Runner) ([]string, error) {
	settle(run)
	devices, err := ListDevices(run, "--nodeps", "--exclude", "1,2,7") // RAM disks, floppy drives and loop devices
	var paths []string
	for _, b := range devices {
		if b.Size > 0 {
			paths = append(paths, b.Path)
		}
	}
	return paths, err
}

// Survey inspects the drives at some paths. It writes to none of them.
func Survey(run program.Runner, paths []string) ([]Disk, error) {
	if len(paths) == 0 {
		return nil, errors.New("no disk was found. Check the settings of the storage controller")
	}
	devices, err := ListDevices(run, append([]string{"--"}, paths...)...)
	if err != nil {
		return nil, err
	}
	disks := surveyDisks(run, devices)
	protectRelated(disks)
	return disks, nil
}

// surveyDisks leaves at most one path to each drive available.
func surveyDisks(run program.Runner, devices []Device) (disks []Disk) {
	for i, b := range devices {
		d := surveyDisk(run, b)
		for j, other := range devices {
			preferred := other.mounted() || j < i && disks[j].Unavailable == ""
			if d.Unavailable == "" && b.sameDrive(other) && preferred {
				d.Unavailable, d.Volumes, d.secondPath = "it is another path to "+other.Disk().Name(), nil, true
			}
		}
		disks = append(disks, d)
	}
	return disks
}

const damagedTable = "a damaged partition table names Holdfast's copies"

func surveyDisk(run program.Runner, b Device) Disk {
	d := b.Disk()
	if b.mounted() {
		d.Unavailable = "it is in use"
		return d
	}
	ends, err := readEnds(d)
	if err != nil && b.Type != "rom" { // the last sectors of a disc are often unreadable
		d.Unavailable = "it cannot be read"
		return d
	}
	if ends != "" && ends != bootNextDevice {
		d.Volumes = surveyVolumes(run, b)
	}
	if len(b.Children) == 0 && strings.Contains(ends, nameCopies) && d.Volumes[0].Type == "" {
		d.Volumes[0].Doubt = damagedTable
	}
	switch {
	case slices.ContainsFunc(d.Volumes, Volume.HasAnswers):
		d.Unavailable = "it has the answer file"
	case b.Type == "rom": // a stick from which the machine has booted is mounted
		d.Unavailable = "it is an installation medium"
	case b.ReadOnly:
		d.Unavailable = "it is read-only"
	case b.Type != "disk" && b.Type != "loop":
		d.Unavailable = "it is not a whole disk"
	}
	return d
}

// HasAnswers reports whether the volume has the label AnswerLabel.
func (v Volume) HasAnswers() bool { return strings.EqualFold(v.Label, AnswerLabel) }

// readEnds returns the first and the last MiB of a disk, where partition tables, file systems and RAID have their signatures.
// It leaves out all zeros, which also turns the UTF-16 of partitions' names into ASCII.
func readEnds(d Disk) (string, error) {
	length := min(mib, d.Bytes)
	first, firstErr := readAt(d.Path, 0, length)
	last, lastErr := readAt(d.Path, d.Bytes-length, length)
	data := slices.DeleteFunc(append(first, last...), func(b byte) bool { return b == 0 })
	return string(data), errors.Join(firstErr, lastErr)
}

func readAt(path string, offset, length int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data := make([]byte, length)
	_, err = file.ReadAt(data, offset)
	return data, err
}

func surveyVolumes(run program.Runner, b Device) (volumes []Volume) {
	for _, child := range b.Children {
		if child.Type == "part" {
			volumes = append(volumes, surveyVolume(run, child.Path))
		}
	}
	if whole := surveyVolume(run, b.Path); whole.Type != "" || len(volumes) == 0 {
		volumes = append(volumes, whole)
	}
	slices.SortFunc(volumes, func(a, b Volume) int { return cmp.Compare(a.Number, b.Number) })
	return volumes
}

// harmlessTypes cannot be the directory for copies, and contain no other volumes.
var harmlessTypes = []string{"", "vfat", "exfat", "ntfs", "swap", "iso9660", "udf"}

// identifyVolume reads the signatures of a volume. It also returns where its file system begins.
func identifyVolume(run program.Runner, path string) (v Volume, offset int64, err error) {
	tags, err := probe(run, path, 0)
	v = Volume{Path: path, Name: tags["PART_ENTRY_NAME"]}
	v.Number, _ = strconv.Atoi(tags["PART_ENTRY_NUMBER"])
	if block, found := readSuperblock(path); found && tags["TYPE"] == "linux_raid_member" {
		v.Array, v.striped, offset = tags["UUID"], block.striped, block.dataOffset
		if block.hasStart {
			tags, err = probe(run, path, offset)
		} else {
			tags = nil // a signature at its start would be a guest's
		}
	}
	v.Type, v.Label, v.UUID = tags["TYPE"], tags["LABEL"], tags["UUID"]
	if v.Name == nameCopies {
		v.Folder = "/"
	}
	return v, offset, err
}

func surveyVolume(run program.Runner, path string) Volume {
	v, offset, err := identifyVolume(run, path)
	if v.striped {
		if !v.replaceable() {
			v.Doubt = "is spread over several disks, and may hold disks of VMs"
		}
		return v
	}
	_, searchable := noReplay[v.Type]
	if searchable {
		err = v.view(run, offset, v.search)
	}
	switch {
	case v.replaceable(): // an interrupted installation leaves these in any state
	case err != nil, v.Name == nameCopies && !searchable:
		v.Doubt = "cannot be read, and may hold disks of VMs"
	case !searchable && (v.Array != "" || !slices.Contains(harmlessTypes, v.Type)):
		v.Doubt = "may hold disks of VMs"
	case v.Installed && len(v.claims) == 0 && !v.protected(): // earlier releases have no claims that lead to their files
		v.Doubt = "may hold disks of VMs"
	}
	return v
}

var escapedCharacter = regexp.MustCompile(`\\(.)`)

// probe returns blkid's tags for the data at an offset of a device.
func probe(run program.Runner, path string, offset int64) (map[string]string, error) {
	const nothingFound = 2
	output, err := run("", "blkid", "--probe", "--output", "export", "--offset", fmt.Sprint(offset), path)
	if exit, is := errors.AsType[*exec.ExitError](err); is && exit.ExitCode() == nothingFound {
		return nil, nil
	}
	tags := map[string]string{}
	for line := range strings.SplitSeq(output, "\n") {
		key, value, _ := strings.Cut(line, "=")
		tags[key] = escapedCharacter.ReplaceAllString(value, "$1")
	}
	return tags, err
}
