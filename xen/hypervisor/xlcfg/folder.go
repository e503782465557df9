package xlcfg

import (
	"path/filepath"
	"strings"
)

const (
	// Folder is where a host keeps the configuration files of its guests.
	Folder = "/etc/xen"
	// Extension follows a guest's name in the name of its file.
	Extension = ".cfg"
)

// File returns the path of a guest's configuration file in a folder. ok is false for a name that would lead out of the folder.
func File(folder, name string) (path string, ok bool) {
	if strings.ContainsAny(name, "/"+string(filepath.Separator)) {
		return "", false
	}
	return filepath.Join(folder, name+Extension), true
}
