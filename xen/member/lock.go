package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrLocked is wrapped by Lock when another daemon has the folder.
var ErrLocked = errors.New("another holdfastd is already using it")

const lockFile = "lock"

// Lock makes a folder this process's until it ends or release is called. Two daemons in one folder would be one member with two minds.
func Lock(folder string) (release func(), err error) {
	path := filepath.Join(folder, lockFile)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("this member must be able to write in %s: %w", folder, err)
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		owner, _ := os.ReadFile(path) // for people only
		_ = file.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = fmt.Errorf("%w (process %s)", ErrLocked, strings.TrimSpace(string(owner)))
		}
		return nil, fmt.Errorf("%s: %w", folder, err)
	}
	// The lock counts, not what is in the file, so that a full disk is found where it matters.
	_ = file.Truncate(0)
	_, _ = fmt.Fprintln(file, os.Getpid())
	return func() { _ = file.Close() }, nil
}
