package member

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// replaceConfig replaces a file with a version of the configuration. It gets the mode and owner of the file original, because an
// administrator may have restricted those to protect the passwords in backup scripts.
func replaceConfig(path, original string, content []byte) error {
	info, err := os.Stat(original)
	if errors.Is(err, fs.ErrNotExist) {
		return ReplaceFile(path, content, 0o644)
	}
	if err != nil {
		return err
	}
	return replaceFile(path, content, func(f *os.File) error {
		if owner, known := info.Sys().(*syscall.Stat_t); known {
			if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
				return err
			}
		}
		return f.Chmod(info.Mode().Perm())
	})
}
