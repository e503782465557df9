package guestconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"holdfast/reports/textfile"
	"holdfast/xen/hypervisor/xlcfg"
)

// Folder holds a host's configuration files, one for each guest and named after it. The empty Folder has none. Its methods read
// files, so they are not for the loop.
type Folder string

// Names returns the names of the guests that have a file.
func (f Folder) Names() (names []string, err error) {
	if f == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if name, is := strings.CutSuffix(entry.Name(), xlcfg.Extension); is && name != "" && !entry.IsDir() && checkName(name) == nil {
			names = append(names, name)
		}
	}
	return names, err
}

// Read returns a guest's configuration. The name may come from anybody: one that is unsafe in a path is refused. If there is no
// file, the error wraps fs.ErrNotExist. No error has any of the file's content.
func (f Folder) Read(name string) (string, error) {
	if err := checkName(name); err != nil {
		return "", err
	}
	path, ok := xlcfg.File(string(f), name)
	if !ok || f == "" {
		return "", missingFileError{name + xlcfg.Extension}
	}
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return "", missingFileError{path}
	case err != nil:
		return "", err
	case !info.Mode().IsRegular(): // opening a FIFO would block
		return "", fmt.Errorf("the configuration %s is not a regular file", path)
	case info.Size() == 0:
		return "", fmt.Errorf("the configuration %s is empty", path)
	}
	text, err := textfile.ReadConfig(path)
	if err != nil {
		return "", fmt.Errorf("the configuration %s cannot be read: %w", path, err)
	}
	return strings.ToValidUTF8(text, "\uFFFD"), nil // it is stored and quoted as JSON
}

type missingFileError struct{ path string }

func (e missingFileError) Error() string { return "its host has no configuration file " + e.path }
func (missingFileError) Unwrap() error   { return fs.ErrNotExist }
