package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// stamp is what the kernel tells about writes to a file or block device without anybody reading it. The zero value: nothing.
type stamp struct {
	// Inode is that of the file, or that of the device's directory in sysfs, which is new whenever the device is activated.
	Inode uint64 `json:"inode,omitempty"`

	// Of a file: its size in bytes, and its mtime and ctime in nanoseconds.
	Size  int64 `json:"size,omitempty"`
	Mtime int64 `json:"mtime,omitempty"`
	Ctime int64 `json:"ctime,omitempty"`

	// Of a block device: the kernel's boot ID, and the sectors written and discarded since the device was activated.
	Boot    string `json:"boot,omitempty"`
	Written uint64 `json:"written,omitempty"`
}

// removedStamp stands for a disk that was removed from the guest. Its owner may do with it what they like.
var removedStamp = stamp{Size: -1}

// evidence is what two stamps of a disk say about its content. The larger value outweighs the smaller.
type evidence uint8

const (
	untouched    evidence = iota
	inconclusive          // only the content can tell
	written
)

// since compares a stamp with an earlier one of the same disk.
func (s stamp) since(old stamp) evidence {
	switch {
	case s == removedStamp:
		return untouched
	case s == stamp{} || old == stamp{}:
		return inconclusive
	case s == old:
		return untouched
	case s.Boot != "": // a counter that began anew has missed what was written before the reboot or deactivation
		if s.Written > 0 {
			return written
		}
		return inconclusive
	case s.Inode == old.Inode && s.Size > old.Size: // extended for "holdfast grow"
		return inconclusive
	case s.Mtime != old.Mtime:
		return written
	}
	return inconclusive // moved or given another owner, or written by a tool that restores the mtime
}

// stampOf returns the stamp of a file or block device.
func stampOf(path string) stamp {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return stamp{}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return stamp{Inode: st.Ino, Size: st.Size, Mtime: st.Mtim.Nano(), Ctime: st.Ctim.Nano()}
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return stamp{}
	}
	number := uint64(st.Rdev)
	return deviceStamp(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number)), strings.TrimSpace(string(boot)))
}

// Fields of a block device's stat file, counted from 0. See Documentation/block/stat.rst in Linux.
const (
	statSectorsRead      = 2
	statSectorsWritten   = 6
	statSectorsDiscarded = 13
)

// deviceStamp reads the stamp of the block device with that directory in sysfs. A device of which nothing was ever read, not even by udev, keeps no
// statistics.
func deviceStamp(directory, boot string) stamp {
	var st unix.Stat_t
	text, err := os.ReadFile(filepath.Join(directory, "stat"))
	fields := strings.Fields(string(text))
	if err != nil || unix.Stat(directory, &st) != nil || len(fields) <= statSectorsDiscarded || fields[statSectorsRead] == "0" {
		return stamp{}
	}
	s := stamp{Inode: st.Ino, Boot: boot}
	for _, field := range []int{statSectorsWritten, statSectorsDiscarded} {
		sectors, err := strconv.ParseUint(fields[field], 10, 64)
		if err != nil {
			return stamp{}
		}
		s.Written += sectors
	}
	return s
}

// path returns where a disk is.
func (p Place) path(d *Disk) string {
	if d.Path != "" {
		return p.devices().Resolve(d.File, d.Path)
	}
	return filepath.Join(p.Folder, d.File)
}

// stamps returns the stamps of all disks.
func (p Place) stamps() []stamp {
	all := make([]stamp, len(p.Disks))
	for i := range p.Disks {
		if all[i] = removedStamp; !p.Disks[i].removed() {
			all[i] = stampOf(p.path(&p.Disks[i]))
		}
	}
	return all
}

// syncDisks writes out what the kernel holds of the disks, timestamps included, so that their stamps are final and survive a power cut. A disk that
// fails at that shows it when it is read.
func (p Place) syncDisks() {
	for i := range p.Disks {
		if f, err := os.Open(p.path(&p.Disks[i])); err == nil {
			_, _ = f.Sync(), f.Close()
		}
	}
}

// weigh returns the strongest evidence among the stamps of several disks.
func weigh(now, old []stamp) (e evidence) {
	if len(now) != len(old) {
		return inconclusive
	}
	for i := range now {
		e = max(e, now[i].since(old[i]))
	}
	return e
}
