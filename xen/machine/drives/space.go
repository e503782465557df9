package drives

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

// slackBytes is more than the alignment of partitions, chunks and allocation groups leaves unused.
const slackBytes = 64 << 20

// rescan has the kernel ask SCSI disks for their sizes, since it is not always told that one was enlarged.
func rescan(s *hostprep.System) {
	files, _ := filepath.Glob(filepath.Join(s.Root, "sys/block/sd*/device/rescan"))
	for _, file := range files {
		_ = os.WriteFile(file, []byte("1"), 0) // the disk keeps its known size
	}
}

// mountedCopies returns the device of a file system for copies that works.
func (j *job) mountedCopies() (string, error) {
	c, err := j.FindCopies(nil)
	if err != nil {
		return "", err
	}
	if c.Device == "" || c.Dead {
		return "", errors.New("this machine has no file system for copies that is mounted and works")
	}
	return c.Device, nil
}

// checkIdle refuses an array whose size md would not change now.
func (a *array) checkIdle() error {
	switch {
	case a.percent != nil || a.action != "idle":
		return fmt.Errorf("the array %s is being rebuilt, reshaped or checked. Wait until that has ended", a.name)
	case a.degraded:
		return fmt.Errorf("the array %s lacks a disk. Rebuild it first", a.name)
	}
	return nil
}

func (j *job) planReshape() error {
	device, err := j.mountedCopies()
	if err != nil {
		return err
	}
	a := j.arrayAt(device)
	switch {
	case a == nil:
		return fmt.Errorf("the copies are not on an array, so no disk can be added. Enlarge their disk, and add space without a disk. Or: %s",
			j.startAfresh(device))
	case a.level != "raid10":
		return fmt.Errorf("the copies are on a %s array, so no disk can be added. Replace each of its disks with a larger one, "+
			"and then add space without a disk", a.level)
	}
	slots := a.slots
	for _, d := range j.disks {
		if b, _ := a.on(d); !b.hasSlot {
			slots++
		}
	}
	arrays := arraySet{storage.CopiesPartition: a}
	if slots == a.slots {
		j.join(arrays)
		j.say("The array for copies has %s already.", j.names())
		return nil
	}
	if err := a.checkIdle(); err != nil {
		return err
	}
	j.removeFailed(arrays)
	if err := j.partition(arrays, 0); err != nil {
		return err
	}
	j.join(arrays)
	j.thenRun("mdadm", "--grow", a.path(), fmt.Sprint("--raid-devices=", slots))
	j.say("The array for copies is reshaped onto %s. Its file system then grows to %s.", j.names(), gibibytes(a.usedBytes*int64(slots)/2))
	return nil
}

// planGrowth has the partitions, the array and the file system each fill what is below it.
func (j *job) planGrowth() error {
	device, err := j.mountedCopies()
	if err != nil {
		return err
	}
	before, err := j.fileSystemBytes()
	if err != nil {
		return err
	}
	var after int64
	if a := j.arrayAt(device); a != nil {
		after, err = j.growArray(a)
	} else {
		after, err = j.growPartition(device)
	}
	if err != nil {
		return err
	}
	if after-before < slackBytes {
		j.steps = nil
		j.say("The file system for copies fills its disks already, with %s.", gibibytes(before))
		return nil
	}
	j.thenRun("xfs_growfs", "-d", j.CopiesFolder())
	j.say("The file system for copies grows from %s to %s. Nothing is erased.", gibibytes(before), gibibytes(after))
	return nil
}

var dataSection = regexp.MustCompile(`(?m)^data\s*=\s*bsize=(\d+)\s+blocks=(\d+)`)

func (j *job) fileSystemBytes() (int64, error) {
	output, err := j.Run("", "xfs_growfs", "-n", j.CopiesFolder())
	fields := dataSection.FindStringSubmatch(output)
	if fields == nil {
		return 0, errors.Join(errors.New("only an XFS file system for copies can be enlarged"), err)
	}
	blockBytes, _ := strconv.ParseInt(fields[1], 10, 64)
	blocks, _ := strconv.ParseInt(fields[2], 10, 64)
	return blockBytes * blocks, nil
}

// growArray returns the size that the array gets.
func (j *job) growArray(a *array) (int64, error) {
	if err := a.checkIdle(); err != nil {
		return 0, err
	}
	j.removeFailed(arraySet{storage.CopiesPartition: a})
	usable := int64(math.MaxInt64)
	for _, b := range a.members {
		if b.failed() {
			continue
		}
		bytes, err := j.growPartition(b.path)
		if err != nil {
			return 0, err
		}
		usable = min(usable, bytes-b.offsetBytes)
	}
	size := j.number(a.name, "size") * 512
	if usable-a.usedBytes < slackBytes {
		return size, nil
	}
	// As in a new array, the file system reads nothing there that it has not written.
	j.thenRun("mdadm", "--grow", a.path(), "--size=max", "--assume-clean")
	return int64(float64(size) * float64(usable) / float64(a.usedBytes)), nil
}

// growPartition returns the size that a device gets. One that is not Holdfast's partition for copies keeps its size.
func (j *job) growPartition(path string) (int64, error) {
	drive, device := j.locate(path)
	if drive.Path == "" {
		return 0, fmt.Errorf("%s is on no disk of this machine", path)
	}
	if drive.Disk().Partition(storage.CopiesPartition) != path {
		return device.Size, nil
	}
	table, err := storage.ReadTable(j.Run, drive.Disk())
	if err != nil {
		return 0, err
	}
	possible := table.Bytes(storage.CopiesPartition) + table.FreeBytes()
	if !table.EndsWithCopies() || possible-device.Size < slackBytes { // after an interruption, the kernel's size may not be the table's
		return device.Size, nil
	}
	j.then(func() error { return table.GrowCopies(j.Run) })
	return possible, nil
}

func gibibytes(bytes int64) string { return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30)) }
