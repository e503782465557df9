package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ErrMapped is wrapped by StepIn for a device whose way cannot be changed while a guest uses it.
var ErrMapped = errors.New("it is not a device-mapper device, such as an LVM volume, so it cannot be mirrored while the guest runs. Shut the guest down, and protect it with --boot")

// below returns the name of the mapped device that has what the guest's own one had.
func below(name string) string { return belowAmong(name, anonymous) }

// anonymous reports whether there is such a mapped device, and it has no UUID.
func anonymous(mapped string) (is bool) {
	_ = mapper(unix.DM_DEV_STATUS, mapped, 0, nil, func(head *unix.DmIoctl, _ []byte) { is = head.Uuid[0] == 0 }) // what fails here fails for the caller too
	return is
}

// Below returns a device with what is on the guest's mapped device, which stays there whatever becomes of that one's way.
func Below(name, device string) (data string, err error) {
	mapped, err := mappedName(device)
	if err != nil {
		return "", err
	}
	present, err := table(mapped)
	if err != nil {
		return "", err
	}
	if users := mappedOnto(blockDevices, name); len(users) > 0 && !slices.Contains(users, mapped) {
		return "", fmt.Errorf("the guest uses /dev/mapper/%s, and %s has only taken its name", users[0], device)
	}
	under := below(name)
	own, err := table(under)
	switch {
	case errors.Is(err, unix.ENXIO):
		err = create(under, present)
	case err == nil && !served(present) && !slices.Equal(own, present):
		err = swap(under, present) // the volume was changed
	}
	if err != nil {
		return "", err
	}
	data = "/dev/mapper/" + under
	return data, node(under, data)
}

// mappedOnto returns the names of the mapped devices that lead to a served disk. folder has the block devices in sysfs.
func mappedOnto(folder, name string) (names []string) {
	d, found := find(folder, name)
	if !found {
		return nil
	}
	files, _ := filepath.Glob(filepath.Join(folder, fmt.Sprint("nbd", d.index), "holders/*/dm/name")) // the pattern is valid
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil {
			names = append(names, strings.TrimSpace(string(text)))
		}
	}
	return names
}

// served reports whether a device with such a table leads to a served disk. The number is NBD_MAJOR in
// include/uapi/linux/major.h.
func served(lines []target) bool {
	return len(lines) == 1 && lines[0].kind == "linear" && strings.HasPrefix(lines[0].text, "43:")
}

// Bypassed reports whether a guest uses its own device again, from which StepIn had led it: whoever changes an LVM
// volume does that.
func Bypassed(device string) (bool, error) {
	mapped, err := mappedName(device)
	if err != nil {
		return false, err
	}
	present, err := table(mapped)
	return err == nil && !served(present), err
}

// StepIn leads a running guest from its mapped device to another one, without it noticing more than a pause. Below comes before.
func StepIn(device, to string, size int64) error {
	mapped, err := mappedName(device)
	if err != nil {
		return err
	}
	number, err := deviceNumber(to)
	if err != nil {
		return err
	}
	way := target{length: uint64(size / sector), kind: "linear", text: number + " 0"}
	if present, err := table(mapped); err != nil || len(present) == 1 && present[0].text == way.text {
		return err // an earlier life of the daemon did it; to do so again would wait for requests that wait for this one
	}
	return swap(mapped, []target{way})
}

// lengthen makes a guest's mapped device as large as that to which StepIn led it. Requests under way end before, so they must not wait for this.
func lengthen(device string, size int64) error {
	mapped, err := mappedName(device)
	if errors.Is(err, ErrMapped) {
		return nil // the guest is on the served device itself
	}
	if err != nil {
		return err
	}
	present, err := table(mapped)
	if err != nil || !served(present) || present[0].length >= uint64(size/sector) {
		return err
	}
	present[0].length = uint64(size / sector)
	return swap(mapped, present)
}

// StepOut leads the device back to what is on the disk, and removes what Below made. There need not be anything of that.
func StepOut(name, device string) error {
	under := below(name)
	own, err := table(under)
	if errors.Is(err, unix.ENXIO) {
		return nil
	}
	mapped, wrong := mappedName(device)
	if err = errors.Join(err, wrong); err != nil {
		return err
	}
	present, err := table(mapped)
	if err == nil && served(present) { // else it has been given back, and may be another volume by now
		err = swap(mapped, own)
	}
	if err != nil {
		return err
	}
	_ = os.Remove("/dev/mapper/" + under) // udev does it where there is one
	return mapper(unix.DM_DEV_REMOVE, under, 0, nil, nil)
}

// Stepped reports whether there is something to undo for StepOut.
func Stepped(name string) bool {
	_, err := table(below(name))
	return err == nil
}

// mappedName returns the name by which the device mapper knows a device.
func mappedName(device string) (string, error) {
	number, err := deviceNumber(device)
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile("/sys/dev/block/" + number + "/dm/name")
	if err != nil {
		return "", fmt.Errorf("%s: %w", device, ErrMapped)
	}
	return strings.TrimSpace(string(text)), nil
}

func deviceNumber(device string) (string, error) {
	var s unix.Stat_t
	if err := unix.Stat(device, &s); err != nil {
		return "", fmt.Errorf("device %s: %w", device, err)
	}
	return fmt.Sprintf("%d:%d", unix.Major(s.Rdev), unix.Minor(s.Rdev)), nil
}

// target is one line of a device's table.
type target struct {
	start, length uint64 // sectors
	kind, text    string
}

// bufferBytes is more than the table of any disk takes.
const bufferBytes = 64 << 10

// mapper calls the device mapper. answer gets what follows the head.
func mapper(command uint, name string, flags uint32, targets []target, answer func(head *unix.DmIoctl, data []byte)) error {
	control, err := os.OpenFile("/dev/mapper/control", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("the device mapper is not there (modprobe dm_mod): %w", err)
	}
	defer control.Close()
	words := make([]uint64, bufferBytes/8) // aligned, as the kernel wants it
	b := unsafe.Slice((*byte)(unsafe.Pointer(&words[0])), bufferBytes)
	head := (*unix.DmIoctl)(unsafe.Pointer(&words[0]))
	*head = unix.DmIoctl{Version: [3]uint32{4}, Data_size: bufferBytes, Data_start: uint32(unsafe.Sizeof(*head)), Target_count: uint32(len(targets)), Flags: flags}
	copy(head.Name[:len(head.Name)-1], name)
	at := int(head.Data_start)
	for _, t := range targets {
		size := (int(unsafe.Sizeof(unix.DmTargetSpec{})) + len(t.text) + 8) &^ 7
		if at+size > len(b) {
			return fmt.Errorf("the table of %s has %d lines: too many", name, len(targets))
		}
		spec := (*unix.DmTargetSpec)(unsafe.Pointer(&b[at]))
		*spec = unix.DmTargetSpec{Sector_start: t.start, Length: t.length, Next: uint32(size)}
		copy(spec.Target_type[:], t.kind)
		copy(b[at+int(unsafe.Sizeof(*spec)):], t.text)
		at += size
	}
	_, _, failure := unix.Syscall(unix.SYS_IOCTL, control.Fd(), uintptr(command), uintptr(unsafe.Pointer(&words[0])))
	if failure != 0 {
		return fmt.Errorf("device mapper, %s: %w", name, failure)
	}
	if answer != nil {
		answer(head, b[min(int(head.Data_start), len(b)):])
	}
	runtime.KeepAlive(words)
	return nil
}

// table returns the lines of a device's table. unix.ENXIO is wrapped if there is no such device.
func table(name string) (lines []target, err error) {
	err = mapper(unix.DM_TABLE_STATUS, name, unix.DM_STATUS_TABLE_FLAG, nil, func(head *unix.DmIoctl, data []byte) {
		specBytes := int(unsafe.Sizeof(unix.DmTargetSpec{}))
		for at, n := 0, head.Target_count; n > 0 && at+specBytes <= len(data); n-- {
			spec := (*unix.DmTargetSpec)(unsafe.Pointer(&data[at]))
			text, _, _ := bytes.Cut(data[at+specBytes:], []byte{0})
			kind, _, _ := bytes.Cut(spec.Target_type[:], []byte{0})
			lines = append(lines, target{spec.Sector_start, spec.Length, string(kind), string(text)})
			at = int(spec.Next) // from the first one on
		}
	})
	return lines, err
}

func create(name string, lines []target) error {
	if err := mapper(unix.DM_DEV_CREATE, name, 0, nil, nil); err != nil {
		return err
	}
	err := mapper(unix.DM_TABLE_LOAD, name, 0, lines, nil)
	if err == nil {
		err = mapper(unix.DM_DEV_SUSPEND, name, 0, nil, nil) // without the flag it resumes
	}
	if err != nil {
		return errors.Join(err, mapper(unix.DM_DEV_REMOVE, name, 0, nil, nil))
	}
	return nil
}

// node makes the device's file where no udev does.
func node(name, path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	var number uint64
	if err := mapper(unix.DM_DEV_STATUS, name, 0, nil, func(head *unix.DmIoctl, _ []byte) { number = head.Dev }); err != nil {
		return err
	}
	if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(number)); !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}

// swap replaces the table of a device in use. What is under way ends before.
func swap(name string, lines []target) error {
	err := mapper(unix.DM_TABLE_LOAD, name, 0, lines, nil)
	if err == nil {
		err = mapper(unix.DM_DEV_SUSPEND, name, unix.DM_SUSPEND_FLAG, nil, nil)
	}
	return errors.Join(err, mapper(unix.DM_DEV_SUSPEND, name, 0, nil, nil)) // it must not stay suspended
}
