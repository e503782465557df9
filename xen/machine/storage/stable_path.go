package storage

import "path/filepath"

// StablePath returns a path of a disk that does not depend on the order in which the kernel finds disks, if the system in a root
// directory has one.
func StablePath(root, disk string) string {
	for _, folder := range []string{"/dev/disk/by-id", "/dev/disk/by-path"} {
		links, _ := filepath.Glob(filepath.Join(root, folder, "*")) // the pattern is well formed
		for _, link := range links {
			if target, _ := filepath.EvalSymlinks(link); target == disk {
				return filepath.Join(folder, filepath.Base(link))
			}
		}
	}
	return disk
}
