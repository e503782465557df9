package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// A folder that is a mount point still exists when its file system is not mounted, and backups would then go to the system disk. The
// pool therefore remembers each folder's mount point. It does not remember a device number or UUID, because those change with a reboot
// or with the next disk of a rotation.

const (
	// acceptFile is the file with which an operator says that a folder is on the right file system.
	acceptFile = ".holdfast-here"
	// maxMounts bounds Record.Mounts.
	maxMounts = 8
)

// Mount says where a folder's file system was mounted when a host last stored a backup there.
type Mount struct {
	Host   string `json:"host"`
	Folder string `json:"folder"`
	Point  string `json:"point"`
}

// knownMounts returns what the records of some VMs remember.
func knownMounts(n node.Documents, vms []pool.Config) (mounts []Mount) {
	for _, c := range vms {
		mounts = append(mounts, Read(n, c.VM).Mounts...)
	}
	return mounts
}

// rememberMount replaces what the record knows of a folder on a host.
func (r *Record) rememberMount(m Mount) {
	r.Mounts = slices.DeleteFunc(r.Mounts, func(old Mount) bool { return old.Host == m.Host && old.Folder == m.Folder })
	r.Mounts = append(r.Mounts, m)
	r.Mounts = r.Mounts[max(0, len(r.Mounts)-maxMounts):]
}

// checkMounted returns the folder's mount point on a host, or an error if a file system that earlier backups went to is missing.
// A host that has never used the folder goes by what the others have seen.
func (f folder) checkMounted(host string, known []Mount) (Mount, error) {
	point, err := f.mountPoint()
	if err != nil {
		return Mount{}, f.explain(err)
	}
	now := Mount{Host: host, Folder: string(f), Point: point}
	marker := filepath.Join(string(f), acceptFile)
	if _, err := os.Stat(marker); err == nil {
		return now, nil
	}
	if err := checkMountPoint(now, known); err != nil {
		return Mount{}, fmt.Errorf("%w. Mount it, or create the file %s to store backups on the file system %s", err, marker, point)
	}
	return now, nil
}

// checkMountPoint returns an error if a folder was on a file system that is not mounted now.
func checkMountPoint(now Mount, known []Mount) error {
	usedHere := slices.ContainsFunc(known, func(m Mount) bool { return m.Host == now.Host && m.Folder == now.Folder })
	for _, earlier := range known {
		applies := earlier.Folder == now.Folder && (earlier.Host == now.Host || !usedHere)
		if applies && isBelow(earlier.Point, now.Point) {
			return fmt.Errorf("%s is not mounted", earlier.Point)
		}
	}
	return nil
}

func isBelow(path, parent string) bool {
	return path != parent && strings.HasPrefix(path, strings.TrimSuffix(parent, "/")+"/")
}

// mountPoint returns the topmost directory of the folder's path that is on the folder's file system.
func (f folder) mountPoint() (string, error) {
	path, err := filepath.EvalSymlinks(string(f))
	if err != nil {
		return "", err
	}
	var own, parent unix.Stat_t
	if err := unix.Stat(path+"/.", &own); err != nil { // the dot triggers an automount
		return "", err
	}
	for ; path != "/"; path = filepath.Dir(path) {
		if err := unix.Stat(filepath.Dir(path), &parent); err != nil {
			return "", err
		}
		if parent.Dev != own.Dev {
			break
		}
	}
	return path, nil
}
